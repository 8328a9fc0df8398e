package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// recreateAfter lets a prune end, which removes networks after containers.
const recreateAfter = time.Second

// Sleepers is the part of a Runner for services that sleep. Their tasks may stay prepared for months.
type Sleepers interface {
	// NoteSleeper passes on such a task, or nil if it is none any more. Start then waits until the task accepts connections. It does not block.
	NoteSleeper(task string, s *Sleeper)
	// Rest protects the volumes and the image of a prepared container from prunes. It returns nil when the container has to be created again.
	Rest(ctx context.Context, id string) error
	// Review examines the running container of such a task. keeps is protocol.DataWatch.Volumes.
	Review(ctx context.Context, id string, keeps bool) (Review, error)
	// HasClients reports whether others have connections to the ports of a container. It is false if it cannot tell.
	HasClients(ctx context.Context, id string) bool
}

// Review is what a user must know about a task that may sleep.
type Review struct {
	// Anonymous has the paths of volumes whose data the next task would not get.
	Anonymous []string
	// Early names a program that listens before it is ready, if the container has no health check.
	Early string
}

// Sleeper is a task of a service that sleeps.
type Sleeper struct {
	// Assignment returns the newest one. Labels and ports can change during a start.
	Assignment func() protocol.Assignment
	// Explain shows in the task's status why it is still starting. Only the goroutine of Start may call it.
	Explain func(text string)
}

// MaySleep reports whether a task is a replica of a service that sleeps when it is not used.
func MaySleep(t protocol.Assignment) bool {
	return t.Service.Labels[label.Idle] != "" && isReplica(t.Task) && !t.Standby
}

// sleeperStep returns the step that replaces s if the service may sleep.
func (w *worker) sleeperStep(s step) step {
	t := w.assignment()
	if !MaySleep(t) || !w.mayRun() || w.target().Gone {
		w.agent.cfg.Runner.NoteSleeper(w.id, nil)
		return s
	}
	w.agent.cfg.Runner.NoteSleeper(w.id, &Sleeper{w.assignment, func(text string) { w.explain(0, text) }})
	switch {
	case w.stale && (s == stepIdle || s == stepStart):
		return stepPrepare
	case s == stepIdle && w.container.State == ContainerCreated && !slices.ContainsFunc(t.Volumes, func(v protocol.TaskVolume) bool { return v.Incoming }):
		return stepRest
	}
	return s
}

func (w *worker) rest(ctx context.Context) error {
	if w.rested.IsZero() {
		w.rested = time.Now()
	}
	err := w.agent.cfg.Runner.Rest(ctx, w.container.ID)
	if w.stale = err == nil; w.stale {
		tick.Sleep(ctx, recreateAfter)
	}
	return err
}

// startAgain reports whether a container that did not start is created once more. Its networks may have been pruned, and a check for
// that would delay each wake.
func (w *worker) startAgain() bool {
	if w.recreated || !MaySleep(w.assignment()) {
		return false
	}
	w.container.State, w.stale, w.recreated = ContainerCreated, true, true
	return true
}

// reviewSleep says in the status of a running task if sleep would lose its data, or a wake its first clients. It returns false if it has
// to be repeated.
func (w *worker) reviewSleep(ctx context.Context) bool {
	var r Review
	var err error
	t := w.assignment()
	if MaySleep(t) {
		r, err = w.agent.cfg.Runner.Review(ctx, w.container.ID, t.Watch.Volumes)
	}
	switch {
	case err != nil, w.why.Has(reasons.LeftUnhealthy):
	case len(r.Anonymous) > 0:
		w.explain(reasons.StaysAwake, fmt.Sprintf("stays awake: sleep would lose the data in %.200s. "+
			"Mount a named volume there, or a tmpfs if the data is disposable", strings.Join(r.Anonymous, " and ")))
	case r.Early != "" && t.Service.Labels[label.HTTPHealth] == "" && w.rested.IsZero(): // a deploy says it, and not each wake
		w.explain(reasons.Unchecked, reasons.UncheckedText+r.Early+" listens before it can serve, so clients that wake it may get errors")
	case w.why.Has(reasons.StaysAwake | reasons.Unchecked):
		w.explain(w.imageReason(), w.imageWarning)
	}
	return err == nil
}

// awaitClients lets a task that the load no longer needs, or that moves for a better balance, finish its requests. Proxies close their
// idle connections to a drained task. The wait ends early with the service or the machine.
func (w *worker) awaitClients(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, elastic.ShrinkWait)
	defer cancel()
	for (w.assignment().Task.Labels[label.Scale] != "" || w.assignment().Lingers) && !w.target().Gone && !w.agent.stopping.Load() {
		if !w.agent.cfg.Runner.HasClients(ctx, w.container.ID) || !tick.Sleep(ctx, time.Second) {
			return
		}
	}
}
