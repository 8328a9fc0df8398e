package autoscale

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// The loop asks nodes in each interval, and decides after replyTime. Later reports count for the next decision.
const interval, replyTime = time.Second, 200 * time.Millisecond

// Config configures Run.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Nodes    http.RoundTripper
	// Fits returns an error if a limit forbids that a service grows from old to next.
	Fits func(v *store.View, old, next *store.Service) error
	Log  *slog.Logger
}

// Run scales services until ctx is done. It has no timer while none of them is awake.
func Run(ctx context.Context, cfg Config) error {
	l := &loop{Config: cfg, poller: poller{via: cfg.Nodes}}
	defer l.poller.running.Wait()
	return control.Run(ctx, cfg.Store, cfg.Log.With("loop", "autoscale"), l)
}

type loop struct {
	Config
	poller poller
	// services has those that are awake, and those that sleep and have yet to return to their minimum.
	services map[string]*tracked
	// due is the time of the next step, which is a decision if asked is set.
	due   time.Time
	asked bool
}

type tracked struct {
	rule   elastic.Scale
	memory memory
	woke   bool
}

// Reset implements control.Loop.
func (l *loop) Reset(v *store.View) {
	l.services = map[string]*tracked{}
	for _, s := range v.Services() {
		l.Observe(store.Event{New: s})
	}
}

// Observe implements control.Loop.
func (l *loop) Observe(e store.Event) {
	s, ok := e.Object().(*store.Service)
	if !ok {
		return
	}
	rule, scales := follows(s.Active())
	old, _ := e.Old.(*store.Service)
	woke := old != nil && old.Asleep() && !s.Asleep()
	switch t := l.services[s.ID]; {
	case e.New == nil, !scales, s.Asleep() && elastic.Replicas(s.Active()) == rule.Min && limitOf(s) == "":
		delete(l.services, s.ID)
	case t == nil, t.rule != rule, woke:
		l.services[s.ID] = &tracked{rule: rule, woke: woke}
	}
}

// Round implements control.Loop.
func (l *loop) Round(ctx context.Context) (again time.Time, err error) {
	switch now := time.Now(); {
	case len(l.services) == 0:
		l.due, l.asked, l.poller.sources = time.Time{}, false, nil
	case now.Before(l.due):
	case !l.asked:
		l.due, l.asked = now.Add(replyTime), true
		var nodes []*store.Node
		l.Store.View(func(v *store.View) { nodes = v.Nodes() })
		l.poller.ask(ctx, nodes, demand.Query{Services: slices.Collect(maps.Keys(l.services)), OnlyLoad: true})
	default:
		l.due, l.asked = now.Add(interval-replyTime), false
		err = l.decideAll(ctx, now)
	}
	return l.due, err
}

// decideAll uses one transaction for each service, so that each sees what the others have taken of a limit.
func (l *loop) decideAll(ctx context.Context, now time.Time) (err error) {
	byNode, complete := l.poller.reports()
	for id, t := range l.services {
		use, known := demand.Total(byNode, id)
		load := map[elastic.Metric]float64{elastic.Requests: use.Requests, elastic.Connections: use.Connections, elastic.CPU: use.CPU}[t.rule.Metric]
		err = errors.Join(err, store.TransactOnce(ctx, l.Store, l.Proposer, func(tx *store.Tx) error {
			s := tx.Service(id)
			if s == nil {
				return nil
			}
			if rule, scales := follows(s.Active()); scales && rule == t.rule && spec.AdmitScaling(tx.View, s.Active(), s) == nil {
				l.apply(tx, s, rule, t.step(tx.View, s, sample{at: now, load: load, unsure: !complete || !known || use.Partial}), use.Busy)
			}
			return nil
		}))
	}
	return err
}

// step adds to a sample what the store knows, and decides.
func (t *tracked) step(v *store.View, s *store.Service, in sample) (d decision) {
	if s.Asleep() {
		return decision{replicas: t.rule.Min, reason: "the service sleeps"}
	}
	in.replicas, in.short, in.woke, t.woke = elastic.Replicas(s.Active()), limitOf(s) != "", t.woke, false
	in.unsure = in.unsure || s.Hold != nil || s.UpdateStatus != nil && s.UpdateStatus.CompletedAt == nil
	for task := range v.EachTaskOfService(s.ID) {
		if tasklife.Wanted(task) && task.Status.State == swarm.TaskStateRunning && !task.Hook() && !task.Stranded {
			in.serving++
		}
	}
	t.memory, d = decide(t.rule, t.memory, in)
	return d
}
