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

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/result"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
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
	// History returns the deploys of the stack that the command has deployed. It is nil for other commands.
	History func(context.Context) ([]report.Deploy, error)
}

// Change is a request that the cluster has accepted.
type Change = result.Change

// Sent returns the change that a request has just made. It reads the service back at once, because another command may change it too.
func Sent(ctx context.Context, api client.ServiceAPIClient, id string, sent swarm.ServiceSpec, rollback bool) Change {
	change := Change{ID: id, Name: sent.Name, Rollback: rollback}
	if container := sent.TaskTemplate.ContainerSpec; container != nil && !rollback {
		change.Image = container.Image // Docker's client has added the tag and the digest in place
	}
	if found, err := api.ServiceInspect(ctx, id, client.ServiceInspectOptions{}); err == nil { // the wait tries again
		change.Name, change.Stored = found.Service.Spec.Name, &found.Service
	}
	return change
}

// watch is the wait for one service.
type watch struct {
	*result.Watch
	answered  time.Time
	printed   string
	printedAt time.Time
	err       error // the report of the failure
}

// Wait returns nil when all services run as requested at the same time, or have completed. Otherwise its error has the reason for each
// service that failed, with the end of a task's log.
func (w Waiter) Wait(ctx context.Context, changes []Change) error {
	var watches []*watch
	for _, c := range changes {
		s := &watch{Watch: result.NewWatch(c, w.Timeout > 0), answered: time.Now()}
		s.Text, watches = "the manager has not responded", append(watches, s)
	}
	slices.SortFunc(watches, func(a, b *watch) int { return strings.Compare(a.Name, b.Name) })
	w.follow(ctx, watches)
	if err := w.awaitStored(ctx, watches); err != nil {
		return err
	}
	var errs []error
	for _, s := range watches {
		switch {
		case s.Outcome == result.Succeeded:
			w.Progress(fmt.Sprintf("Service %s converged: %s", s.Name, s.Text))
		case s.err != nil:
			errs = append(errs, s.err)
		case s.Outcome == result.Failed:
			errs = append(errs, w.report(ctx, s, s.Text))
		case ctx.Err() != nil:
			errs = append(errs, fmt.Errorf("service %s: interrupted, the change continues in the background: %s", s.Name, s.Text))
		default:
			errs = append(errs, w.report(ctx, s, fmt.Sprintf("timed out after %s: %s", w.Timeout, s.Text)))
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
		if !slices.ContainsFunc(watches, func(s *watch) bool { return s.Outcome == result.Undecided }) {
			return
		}
		pause := min(max(poll, time.Since(began)), 20*poll) // a large stack must not keep the manager busy
		for _, s := range watches {
			if s.Outcome == result.Failed && s.err == nil { // the log may be gone when the others have finished
				w.Progress(s.Name + ": " + s.Text)
				s.err = w.report(ctx, s, s.Text)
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
	var all []*result.Watch
	for _, s := range watches {
		all = append(all, s.Watch)
	}
	for _, s := range watches {
		if s.Outcome == result.Failed {
			continue
		}
		o, err := w.observe(requests, s.ID)
		switch {
		case ctx.Err() != nil:
			return
		case errdefs.IsNotFound(err):
			s.Verdict = result.Verdict{Outcome: result.Failed, Text: "the service was removed"}
		case nodesErr != nil:
			w.unanswered(s, nodesErr)
		case err != nil:
			w.unanswered(s, err)
		default:
			o.Nodes, s.answered = nodes, o.Now
			s.Observe(o, all)
			for _, warning := range s.Warnings(o) {
				w.Warn(warning)
			}
		}
		if s.Outcome == result.Undecided && s.Text != s.printed && time.Since(s.printedAt) >= printEvery {
			s.printed, s.printedAt = s.Text, time.Now()
			w.Progress(s.Name + ": " + s.Text)
		}
	}
}

func (w Waiter) unanswered(s *watch, err error) {
	s.Outcome, s.Text, s.Task = result.Undecided, "the result is unknown: "+err.Error(), nil
	if w.Timeout == 0 && time.Since(s.answered) >= outageLimit {
		s.Verdict = result.Verdict{Outcome: result.Failed, Text: s.Text}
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
func (w Waiter) observe(ctx context.Context, id string) (result.Observation, error) {
	current, err := w.API.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", id).Add("_up-to-date", "true")})
	if err != nil {
		return result.Observation{}, err
	}
	for i, t := range current.Items {
		if t.Labels[label.Role] != "" && t.Status.State == swarm.TaskStateStarting { // only to make Docker's client wait for a primary
			current.Items[i].Status.State, current.Items[i].Status.Err = swarm.TaskStateRunning, ""
		}
	}
	now := time.Now()
	found, err := w.API.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
	if err != nil {
		return result.Observation{}, err
	}
	all, err := w.API.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", id)})
	all.Items = slices.DeleteFunc(all.Items, func(t swarm.Task) bool { return t.Labels[label.OneOff] != "" })
	o := result.Observation{
		Now: now, Service: found.Service, Current: current.Items, All: all.Items,
		Update: reasons.UpdateFromText(found.Service.UpdateStatus), Reasons: map[string]reasons.Task{},
	}
	for _, t := range slices.Concat(o.All, o.Current) {
		o.Reasons[t.ID] = reasons.TaskFromText(t.Status)
	}
	return o, err
}
