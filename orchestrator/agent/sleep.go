package agent

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
)

// recreateAfter lets a prune end, which removes networks after containers.
const recreateAfter = time.Second

// Sleepers is the part of a Runner for services that sleep. Their tasks may stay prepared for months.
type Sleepers interface {
	// NoteSleeper passes on such a task, or nil if it is none any more. Start then waits until the task accepts connections. It does not block.
	NoteSleeper(task string, s *Sleeper)
	// Rest protects the volumes and the image of a prepared container from prunes. It returns nil when the container has to be created again.
	Rest(ctx context.Context, id string) error
	// AnonymousVolumes returns the paths at which a container has volumes that the next task will not get.
	AnonymousVolumes(ctx context.Context, id string) ([]string, error)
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
	w.agent.cfg.Runner.NoteSleeper(w.id, &Sleeper{w.assignment, w.explain})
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

// vetoSleep says in the status of a running task if sleep would lose its data. It returns false if it has to be repeated.
func (w *worker) vetoSleep(ctx context.Context) bool {
	switch may, vetoed := MaySleep(w.assignment()), strings.HasPrefix(w.status.Err, unmounted.StaysAwake); {
	case vetoed && !may:
		w.publish(func(s *swarm.TaskStatus) { s.Err = w.imageWarning })
	case may && !vetoed:
		paths, err := w.agent.cfg.Runner.AnonymousVolumes(ctx, w.container.ID)
		if len(paths) > 0 {
			w.publish(func(s *swarm.TaskStatus) { s.Err = unmounted.Veto(paths) })
		}
		return err == nil
	}
	return true
}
