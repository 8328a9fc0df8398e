package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
)

const (
	// poll is the shortest pause between two rounds of requests.
	poll = 250 * time.Millisecond
	// outageLimit is how long the API may fail, as it does during an election or a restart of meshd.
	outageLimit = 2 * time.Minute
	// printEvery is the shortest time between two lines of progress of a service.
	printEvery = time.Second
)

// API is the part of Docker's client that a Waiter needs.
type API interface {
	NodeList(context.Context, client.NodeListOptions) (client.NodeListResult, error)
	ServiceInspect(context.Context, string, client.ServiceInspectOptions) (client.ServiceInspectResult, error)
	TaskList(context.Context, client.TaskListOptions) (client.TaskListResult, error)
	TaskLogs(context.Context, string, client.TaskLogsOptions) (client.TaskLogsResult, error)
}

// Waiter waits for the results of changes. The caller must escape its messages and errors for a terminal.
type Waiter struct {
	API API
	// Timeout limits the wait. If it is zero, the wait lasts as long as there is progress.
	Timeout time.Duration
	// Progress and Warn print one line.
	Progress, Warn func(string)
	// Refused returns what the report about a task adds about network policy. It may be nil.
	Refused func(ctx context.Context, task string) string
}

// watch is the wait for one service.
type watch struct {
	state
	verdict
	answered  time.Time
	printed   string
	printedAt time.Time
	warned    map[string]bool // by node, unmounted.Started and services.FailedRequests
	err       error           // the report of the failure
}

// Wait returns nil when all services run as requested at the same time, or have completed. Otherwise its error has the reason for each
// service that failed, with the end of a task's log.
func (w Waiter) Wait(ctx context.Context, changes []Change) error {
	var watches []*watch
	for _, c := range changes {
		watches = append(watches, &watch{
			state: state{Change: c, patient: w.Timeout > 0}, verdict: verdict{text: "the manager has not responded"},
			answered: time.Now(), warned: map[string]bool{},
		})
	}
	slices.SortFunc(watches, func(a, b *watch) int { return strings.Compare(a.Name, b.Name) })
	w.follow(ctx, watches)
	var errs []error
	for _, s := range watches {
		switch {
		case s.outcome == succeeded:
			w.Progress(fmt.Sprintf("Service %s converged: %s", s.Name, s.text))
		case s.err != nil:
			errs = append(errs, s.err)
		case s.outcome == failed:
			errs = append(errs, w.report(ctx, s, s.text))
		case ctx.Err() != nil:
			errs = append(errs, fmt.Errorf("service %s: interrupted, the change continues in the background: %s", s.Name, s.text))
		default:
			errs = append(errs, w.report(ctx, s, fmt.Sprintf("timed out after %s: %s", w.Timeout, s.text)))
		}
	}
	return errors.Join(errs...)
}

// follow polls until each service has a result, the timeout expires or ctx ends.
func (w Waiter) follow(ctx context.Context, watches []*watch) {
	limited := ctx
	if w.Timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, w.Timeout)
		defer cancel()
	}
	for limited.Err() == nil {
		began := time.Now()
		w.round(limited, watches)
		if !slices.ContainsFunc(watches, func(s *watch) bool { return s.outcome == undecided }) {
			return
		}
		pause := min(max(poll, time.Since(began)), 20*poll) // a large stack must not keep the manager busy
		for _, s := range watches {
			if s.outcome == failed && s.err == nil { // the log may be gone when the others have finished
				w.Progress(s.Name + ": " + s.text)
				s.err = w.report(ctx, s, s.text)
			}
		}
		tick.Sleep(limited, pause)
	}
}

// round observes each service that has not failed. One that has succeeded may still crash while the others start.
func (w Waiter) round(ctx context.Context, watches []*watch) {
	requests, cancel := context.WithTimeout(ctx, outageLimit)
	defer cancel()
	nodes, nodesErr := w.nodes(requests)
	for _, s := range watches {
		if s.outcome == failed {
			continue
		}
		o, err := w.observe(requests, s.ID)
		switch {
		case ctx.Err() != nil:
			return
		case errdefs.IsNotFound(err):
			s.verdict = verdict{outcome: failed, text: "the service was removed"}
		case nodesErr != nil:
			s.unanswered(nodesErr)
		case err != nil:
			s.unanswered(err)
		default:
			o.nodes, s.answered = nodes, o.now
			o.othersStart = slices.ContainsFunc(watches, func(other *watch) bool { return other != s && other.starts })
			o.awaited = o.awaitedAmong(watches)
			s.state, s.verdict = decide(s.state, o)
			w.warn(s, o)
		}
		if s.outcome == undecided && s.text != s.printed && time.Since(s.printedAt) >= printEvery {
			s.printed, s.printedAt = s.text, time.Now()
			w.Progress(s.Name + ": " + s.text)
		}
	}
}

func (s *watch) unanswered(err error) {
	s.verdict = verdict{text: "the result is unknown: " + err.Error(), starts: s.starts}
	if !s.patient && time.Since(s.answered) >= outageLimit {
		s.outcome, s.starts = failed, false
	}
}

func (w Waiter) nodes(ctx context.Context) (map[string]*store.Node, error) {
	list, err := w.API.NodeList(ctx, client.NodeListOptions{})
	nodes := make(map[string]*store.Node, len(list.Items))
	for _, n := range list.Items {
		nodes[n.ID] = &store.Node{Node: n}
	}
	return nodes, err
}

// observe reads a service and its tasks. It reads the current tasks before the service, so that those of a rollback or a later change are
// never taken for the requested ones. It reads all tasks last, so that they include the one that the update's status names.
func (w Waiter) observe(ctx context.Context, id string) (observation, error) {
	current, err := w.API.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", id).Add("_up-to-date", "true")})
	if err != nil {
		return observation{}, err
	}
	now := time.Now()
	found, err := w.API.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
	if err != nil {
		return observation{}, err
	}
	all, err := w.API.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", id)})
	all.Items = slices.DeleteFunc(all.Items, func(t swarm.Task) bool { return t.Labels[label.OneOff] != "" })
	return observation{now: now, service: found.Service, current: current.Items, all: all.Items}, err
}

// warn names each node that could not pull the image, a task whose mounts miss the volumes of its image, and failed requests, once.
func (w Waiter) warn(s *watch, o observation) {
	if figures := services.Warning(o.update()); figures != "" && !s.warned[services.FailedRequests] {
		s.warned[services.FailedRequests] = true
		if c := o.service.Spec.UpdateConfig; c != nil && o.service.Spec.Labels[label.UpdateErrors] != label.ErrorsWarn && c.FailureAction == swarm.UpdateFailureActionRollback {
			figures += ". It was not rolled back; that needs enough requests while both versions serve, for which an update delay gives time"
		}
		w.Warn("service " + s.Name + ": " + figures)
	}
	for _, t := range o.current {
		if strings.HasPrefix(t.Status.Err, tasklife.LocalImage) && !s.warned[t.NodeID] {
			s.warned[t.NodeID] = true
			w.Warn(o.name(t) + ": " + t.Status.Err)
		}
		if strings.HasPrefix(t.Status.Err, unmounted.StaysAwake) && !s.warned[unmounted.StaysAwake] {
			s.warned[unmounted.StaysAwake] = true
			w.Warn(o.name(t) + " " + t.Status.Err)
		}
		if strings.HasPrefix(t.Status.Message, unmounted.Started) && !s.warned[unmounted.Started] {
			s.warned[unmounted.Started] = true
			w.Warn(o.name(t) + " " + t.Status.Message)
		}
	}
}
