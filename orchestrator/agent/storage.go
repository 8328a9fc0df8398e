package agent

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Two processes that write to one data directory corrupt it. Managers cannot prevent that, because they do not know what runs on a node that
// was down, and forget the tasks of removed services. So the node checks before each start. It asks the engine, which makes the check
// independent of what this agent remembers.

// storagePoll is how often a waiting task checks whether its predecessor has stopped.
const storagePoll = 200 * time.Millisecond

// stopping is the message of a task that waits for one that was told to stop.
const stopping = "waiting for the previous task to stop"

// Sharer is the container of another task that can write to the same data as a given one.
type Sharer struct {
	// TaskID is empty for a container in which Docker Compose runs the same project.
	ID, TaskID string
	// Name is the name of the task.
	Name string
	// Data describes what both can write to, such as "volume pgdata".
	Data string
	// Runs is set if the kernel has shown its process. It need not be in a container then.
	Runs bool
}

// awaitStorage moves the task to the state starting as soon as no container that it replaces can write to its volumes and directories.
func (w *worker) awaitStorage(ctx context.Context) error {
	for {
		o, err := w.claimStorage(ctx)
		if o.reason == "" || err != nil {
			return err
		}
		if w.status.Message != o.message || w.status.Err != statusText(o.reason) {
			w.publish(o.why, func(s *swarm.TaskStatus) { s.Message, s.Err = o.message, o.reason })
		}
		if !tick.Sleep(ctx, o.poll) {
			return ctx.Err()
		}
	}
}

// claimStorage moves the task to the state starting, or returns what the task waits for.
func (w *worker) claimStorage(ctx context.Context) (o obstacle, err error) {
	t := w.assignment()
	if w.container.State == ContainerRunning || len(volumes.Writable(&t.Task.Spec)) == 0 {
		w.report(swarm.TaskStateStarting, "starting")
		return o, nil
	}
	var d Database
	if guardsServer(t) {
		if d, err = w.agent.cfg.Runner.Database(ctx, w.container.ID); err != nil {
			return o, err
		}
		if reply, err := w.claimServer(ctx, d, false); err != nil || reply.Holder != "" {
			return otherServer(reply), err
		}
	}
	w.agent.claiming.Lock()
	defer w.agent.claiming.Unlock()
	sharers, err := w.agent.cfg.Runner.Sharers(ctx, w.container.ID)
	if err != nil {
		return o, err
	}
	for _, s := range sharers {
		if message := w.waitsFor(s); message != "" && w.agent.mayWrite(ctx, s) {
			return untilStopped(message, s.Name, "has "+s.Data), nil
		}
	}
	if o, err = w.localServer(ctx, d, sharers); o.reason == "" && err == nil {
		w.report(swarm.TaskStateStarting, "starting")
	}
	return o, err
}

func isReplica(t swarm.Task) bool {
	return t.Labels[label.PreStart] == "" && t.Labels[label.OneOff] == ""
}

// mayWrite reports whether a container runs or is about to start.
func (a *Agent) mayWrite(ctx context.Context, s Sharer) bool {
	other := a.worker(s.TaskID)
	return other != nil && other.current().State == swarm.TaskStateStarting || a.cfg.Runner.MayRun(ctx, s.ID)
}

// waitsFor returns the status message of a task that has to wait while a container runs, or "" if both may run.
//
//	the other task                      waits
//	is of the same replica, and stops   always
//	is of the same replica              if the data is exclusive; the leader then stops the other task
//	was removed                         if the data is exclusive: the service may have a new name, or another slot
//	is of a removed service             also if it has the data of a single replica, which was renamed and scaled up
//	all others                          only as a second database server (servers.go); they share the data on purpose
func (w *worker) waitsFor(s Sharer) string {
	if s.TaskID == "" {
		return "waiting for a container of Docker Compose to stop"
	}
	goal := target{Gone: true}
	if other := w.agent.worker(s.TaskID); other != nil {
		if !isReplica(other.assignment().Task) {
			return "" // a hook is not a replica, although it is named like that of a global service
		}
		goal = other.target()
	}
	t := w.assignment()
	replaced := t.Task
	replaced.ID = s.TaskID
	sameReplica := s.Name == Name(replaced, t.ServiceName)
	inherits := !strings.HasPrefix(s.Name, t.ServiceName+".") && t.Service.Labels[label.Volume] != volumes.Shared &&
		slices.ContainsFunc(t.Volumes, func(v protocol.TaskVolume) bool { return v.Writes && v.Expected })
	switch {
	case sameReplica && goal.interrupts():
		return stopping
	case sameReplica && t.Exclusive:
		return tasklife.NeedsStopFirst
	case (t.Exclusive || inherits) && (goal.Gone || goal.Desired == swarm.TaskStateRemove):
		return stopping
	}
	return ""
}

// Volumes knows what operations have done to this node's volumes. It is implemented by package disk.
type Volumes interface {
	// Admit returns an error while a container must not be created, or started, with its volumes.
	Admit(ctx context.Context, volumes []protocol.TaskVolume, starting bool) error
	// Mark returns the mark of a volume, and gives it one if it has none. It returns "" if that is not possible.
	Mark(ctx context.Context, name string) protocol.VolumeID
	// Stamp stores a time with a volume, which Report returns from then on.
	Stamp(ctx context.Context, name string, at time.Time) error
	// Report returns what the managers should know of the engine's volumes.
	Report(ctx context.Context, all []protocol.Volume) (protocol.VolumeReport, error)
}

// admit returns an error while the task would not find its data. The status of the task then says why.
func (w *worker) admit(ctx context.Context, starting bool) error {
	if w.agent.cfg.Volumes == nil || w.container.State == ContainerRunning {
		return nil
	}
	err := w.agent.cfg.Volumes.Admit(ctx, w.assignment().Volumes, starting)
	if err == nil && starting {
		err = w.agent.inventory.checkAge(w.assignment().Volumes)
	}
	if errdefs.IsUnavailable(err) && w.status.Err != err.Error() {
		w.explain(reasons.Of(err), err.Error())
		tick.Wake(w.agent.inventory.due) // the engine has no event for a disk that is gone
	}
	if err == nil && starting {
		w.markVolumes(ctx)
	}
	return err
}

// markVolumes notes which data the task is about to write to. The managers store that together with its start.
func (w *worker) markVolumes(ctx context.Context) {
	marks := protocol.VolumeIDs{}
	for _, v := range w.assignment().Volumes {
		if v.Writes && v.Mark == "" && w.agent.cfg.Volumes != nil {
			marks[v.Name] = w.agent.cfg.Volumes.Mark(ctx, v.Name)
			tick.Wake(w.agent.inventory.due)
		}
	}
	if len(marks) > 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.found.Marks = marks
	}
}
