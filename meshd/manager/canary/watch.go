package canary

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

const (
	// interval is the time between rounds. It is so short that the updater need not wait for figures.
	interval = 100 * time.Millisecond
	// askTime limits the wait for a node. Later responses would also distort the order of requests.
	askTime = time.Second
	// A round asks up to manyNodes with requests, and as many without. It asks only fewNodes of the former if they have plenty,
	// and of the latter after searchTime.
	manyNodes, fewNodes = 32, 4
	searchTime          = time.Minute
	// maxAsked limits the services in one response.
	maxAsked = 16
	// maxSuspicion is how long a suspicion may delay an update.
	maxSuspicion = 30 * time.Second
	// A service has traffic if it has had a request in this time, or in its monitor time.
	minQuiet = 10 * time.Second
)

// RunServices runs the service orchestrator with verdicts on its updates, until ctx is done.
func RunServices(ctx context.Context, cfg services.Config, nodes http.RoundTripper) error {
	w := &watcher{store: cfg.Store, transport: nodes, elected: time.Now()}
	defer w.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cfg.Verdict = func(s *store.Service) services.Verdict { return w.result(ctx, s) }
	return services.New(cfg).Run(ctx)
}

// watcher pulls requests from nodes. It has goroutines only while an update is judged.
type watcher struct {
	store     *store.Store
	transport http.RoundTripper
	elected   time.Time
	running   sync.WaitGroup

	mu      sync.Mutex         // taken after the store's lock
	updates map[string]*update // by service ID; nil while no rounds run
	sources map[string]*source // by node ID
	began   time.Time          // when the last update was added
	arrived int                // requests since the last round
}

// source is a node.
type source struct {
	id   string
	due  time.Time // when it may be asked again
	busy bool      // whether it has had requests
}

type update struct {
	comparison
	started time.Time
	next    map[string]uint64 // recent.Report.Next by node ID
	// abandoned has the tasks of versions that no longer serve, as after a failed update.
	abandoned map[string]bool
	changed   bool // since result
	result    services.Verdict
	// blindUntil gives nodes the time to respond to a leader that has taken the update over.
	blindUntil time.Time
	suspected  time.Time // since when result.Wait is set
	failing    time.Time // the same for result.Failing
}

// concerns reports whether u is the service's update in progress. Both may be nil.
func (u *update) concerns(s *store.Service) bool {
	return u != nil && s != nil && services.Judged(s) && s.UpdateStatus.StartedAt.Equal(u.started)
}

// result returns the verdict so far, and begins to watch the update if necessary.
func (w *watcher) result(ctx context.Context, s *store.Service) services.Verdict {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.updates == nil {
		w.updates, w.sources = map[string]*update{}, map[string]*source{}
		w.running.Go(func() {
			for more := true; more; more = more && tick.Sleep(ctx, interval) {
				w.store.View(func(v *store.View) { more = w.round(ctx, v) })
			}
		})
	}
	u, now := w.updates[s.ID], time.Now()
	if !u.concerns(s) {
		u = &update{started: *s.UpdateStatus.StartedAt, next: map[string]uint64{}, changed: true}
		if u.started.Before(w.elected) {
			u.blindUntil = now.Add(askTime)
		}
		w.updates[s.ID], w.began = u, now
	}
	if !u.result.Wait {
		u.suspected = now
	}
	if !u.result.Failing {
		u.failing = now
	}
	if u.changed {
		u.result, u.changed = u.compare(), false
	}
	v := u.result
	v.Wait, v.Blind = v.Wait && now.Sub(u.suspected) < maxSuspicion, now.Before(u.blindUntil)
	v.Failing = v.Failing && now.Sub(u.failing) < u.timeout()+maxSuspicion && now.Sub(u.started)-u.lastFailure < minQuiet
	quiet := max(minQuiet, cmp.Or(s.Spec.UpdateConfig, &swarm.UpdateConfig{}).Monitor)
	v.Untested = u.first.updated.total < enough && len(u.open) > 0 && now.Sub(u.started)-u.open[len(u.open)-1].at < quiet
	return v
}

// round asks some nodes, and waits for none. It reports whether an update is left.
func (w *watcher) round(ctx context.Context, v *store.View) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.updates, func(id string, u *update) bool { return !u.concerns(v.Service(id)) })
	if len(w.updates) == 0 {
		w.updates, w.sources = nil, nil
		return false
	}
	for _, s := range w.choose(v.Nodes()) {
		s.due = time.Now().Add(2 * askTime) // unless it responds
		asked, query := map[string]*update{}, url.Values{}
		for id, u := range w.updates { // in random order
			if len(asked) < maxAsked && len(u.open) < 2*maxOpen {
				asked[id] = u
				query.Set(id, strconv.FormatUint(u.next[s.id], 10))
			}
		}
		w.running.Go(func() { w.ask(ctx, s, asked, query) })
	}
	w.arrived = 0
	return true
}

// choose returns the nodes whose turn it is.
func (w *watcher) choose(nodes []*store.Node) []*source {
	var busy, quiet []*source
	now := time.Now()
	for _, n := range nodes {
		if w.sources[n.ID] == nil {
			w.sources[n.ID] = &source{id: n.ID}
		}
		switch s := w.sources[n.ID]; {
		case !placement.Reached(n), s.due.After(now):
		case s.busy:
			busy = append(busy, s)
		default:
			quiet = append(quiet, s)
		}
	}
	return slices.Concat(longestDue(busy, w.arrived >= fewNodes*recent.Kept), longestDue(quiet, now.Sub(w.began) > searchTime))
}

func longestDue(sources []*source, few bool) []*source {
	slices.SortFunc(sources, func(a, b *source) int { return a.due.Compare(b.due) })
	if few {
		return sources[:min(len(sources), fewNodes)]
	}
	return sources[:min(len(sources), manyNodes)]
}

func (w *watcher) ask(ctx context.Context, s *source, asked map[string]*update, query url.Values) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	var reports map[string]recent.Report
	if tunnel.Get(ctx, w.transport, s.id, recent.Path+"?"+query.Encode(), &reports) != nil {
		return // the other nodes decide
	}
	now := time.Now()
	w.store.View(func(v *store.View) {
		w.mu.Lock()
		defer w.mu.Unlock()
		s.due = now
		for id, u := range asked {
			r, service := reports[id], v.Service(id)
			if n := len(r.Requests); n > 0 && n <= recent.Kept && r.Next != u.next[s.id] && u.concerns(service) {
				s.busy, w.arrived = true, w.arrived+n
				u.withData = u.withData || u.result.Failing && replacesData(v, service)
				if u.abandoned == nil {
					u.abandoned = abandonedTasks(v, service, u.started)
				}
				u.addReport(s.id, r, now, func(task string) bool { return isUpdated(v.Task(task), service) })
			}
		}
	})
}

func isUpdated(t *store.Task, s *store.Service) bool {
	return t != nil && t.ServiceID == s.ID && t.SpecVersion == s.SpecVersion && !t.Reloading()
}

// abandonedTasks returns the tasks that have been retired in the minutes before an update, and were not of the version that it replaces.
func abandonedTasks(v *store.View, s *store.Service, started time.Time) map[string]bool {
	versions, tasks := map[uint64]bool{}, map[string]bool{}
	for _, spec := range v.SpecsOf(s.ID) {
		versions[spec.Number] = s.PreviousSpec != nil && !reflect.DeepEqual(spec.Template, s.PreviousSpec.TaskTemplate)
	}
	for t := range v.EachTaskOfService(s.ID) {
		if versions[t.SpecVersion] && !tasklife.Wanted(t) && started.Sub(t.UpdatedAt) < recent.Span {
			tasks[t.ID] = true
		}
	}
	return tasks
}

func (u *update) addReport(node string, report recent.Report, now time.Time, updated func(task string) bool) {
	if _, known := u.next[node]; !known && len(u.abandoned) == 0 { // the sums name no tasks
		u.earlier = u.earlier.plus(count{float64(report.Total), float64(min(report.Failed, report.Total))})
	}
	u.next[node], u.changed = report.Next, true
	for _, r := range report.Requests {
		at := now.Sub(u.started) - min(max(r.Age, 0), recent.Span)
		if at <= 0 && r.Failed && (updated(r.Task) || u.abandoned[r.Task]) {
			continue // says nothing about the old version
		}
		u.add(request{at, r.Client, at > 0 && updated(r.Task), r.Failed}, recent.CleanPath(r.Path))
	}
}
