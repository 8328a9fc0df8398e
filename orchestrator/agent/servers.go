package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// Tasks may share files on purpose, but two database servers must never share a data directory. The node knows its own servers. For
// storage that other nodes can reach, it also asks a manager.

// serverPoll replaces storagePoll while a task waits for a server that nobody stops.
const serverPoll = 2 * time.Second

// Writers is the part of a Runner that knows who writes to the data of a container.
type Writers interface {
	// Database returns the server that a container runs or would start.
	Database(ctx context.Context, id string) (Database, error)
	// Rivals returns the sharers that would serve the same directory, and whatever else serves it on this node.
	Rivals(ctx context.Context, d Database, sharers []Sharer) ([]Sharer, error)
	// Intruders examines running containers, given by ID and with whether their volumes are exclusive. serving are those with a server.
	Intruders(ctx context.Context, exclusive map[string]bool) (found map[string]Intruder, serving []string)
	// ReplacedDirectory returns the path of a writable bind mount that now leads to another directory than in the container, or "".
	ReplacedDirectory(id string) string
}

// Database is the server of a container, with its writable mounts. Shared has only the sources that other nodes can reach.
type Database struct {
	database.Server
	Local, Shared database.Mounts
	// OwnDisk is that of database.DataLock. It is known only while the container runs.
	OwnDisk bool
}

// Intruder is something that must not write to the data of a task, but can.
type Intruder struct {
	Name, Data string
	// Server is the name of the database if both serve the data.
	Server string
	// Container is a short ID, and PID is set if the engine knows no container. Both are zero for a task.
	Container string
	PID       int
}

// obstacle is why a task cannot start yet. It is zero if the task can.
type obstacle struct {
	why             reasons.Task
	message, reason string
	poll            time.Duration
}

func guardsServer(t protocol.Assignment) bool {
	return len(volumes.Writable(&t.Task.Spec)) > 0 && t.Service.Labels[label.Volume] != volumes.Shared
}

// untilStopped returns the obstacle that another task is while it does something.
func untilStopped(message, task, does string) obstacle {
	o := obstacle{reasons.AwaitsStop, message, tasklife.WaitingFor + task + " to stop: it still " + does, storagePoll}
	if message == tasklife.NeedsStopFirst {
		o.why |= reasons.NeedsStopFirst
	}
	return o
}

// otherServer returns the obstacle that another server is.
func otherServer(r protocol.ServerReply) obstacle {
	runs := "runs " + r.Server.Name + " on " + r.Server.Dir
	switch {
	case r.Holder == "":
		return obstacle{}
	case r.Server.Scripted:
		text := tasklife.WaitingFor + r.Holder + " to show whether it is a database server"
		return obstacle{reasons.AwaitsTrial, "waiting for the first replica", text, serverPoll}
	case r.Stopping:
		return untilStopped(stopping, r.Holder, runs)
	case r.Predecessor:
		return untilStopped(tasklife.NeedsStopFirst, r.Holder, runs)
	}
	text := fmt.Sprintf("%s: %s already %s, so this task waits", tasklife.SecondServer, r.Holder, runs)
	return obstacle{reasons.SecondServer, "waiting for another server to stop", text, serverPoll}
}

// localServer returns the obstacle if the task's data directory is served on this node, or is about to be.
func (w *worker) localServer(ctx context.Context, d Database, sharers []Sharer) (obstacle, error) {
	if d.Scripted && isReplica(w.assignment().Task) {
		return otherServer(protocol.ServerReply{Server: d.Server, Holder: w.onTrial(sharers)}), nil
	}
	if d.Dir == "" {
		return obstacle{}, nil
	}
	rivals, err := w.agent.cfg.Runner.Rivals(ctx, d, sharers)
	i := slices.IndexFunc(rivals, func(s Sharer) bool { return s.Runs || w.agent.mayWrite(ctx, s) })
	if i < 0 {
		return w.queued.obstacleOf(w), err
	}
	r := protocol.ServerReply{Server: d.Server, Holder: rivals[i].Name}
	if other := w.agent.worker(rivals[i].TaskID); other != nil {
		t, o := w.assignment().Task, other.assignment().Task
		r.Stopping, r.Predecessor = other.target().interrupts(), isReplica(t) && isReplica(o) && t.ServiceID == o.ServiceID && t.Slot == o.Slot
		if !r.Stopping && !r.Predecessor && isReplica(o) {
			w.queued = queue{o.ServiceID, o.Slot, otherServer(r), time.Now()}
		}
		w.queued.seen = time.Now()
	}
	return otherServer(r), nil
}

// onTrial returns the name of the replica that has yet to show whether the service is a database, or "" if the task may start.
func (w *worker) onTrial(sharers []Sharer) (first string) {
	for _, s := range sharers {
		other := w.agent.worker(s.TaskID)
		if other == nil || !isReplica(other.assignment().Task) || other.assignment().Task.ServiceID != w.assignment().Task.ServiceID {
			continue
		}
		switch status := other.current(); {
		case status.State != swarm.TaskStateStarting && status.State != swarm.TaskStateRunning:
		case time.Since(status.Timestamp) > database.Trial:
			return ""
		default:
			first = s.Name
		}
	}
	return first
}

// queue is the replica whose server a task waits for. The task must not take the data while that replica only restarts or sleeps.
type queue struct {
	service string
	slot    int
	why     obstacle
	seen    time.Time
}

// obstacleOf returns the obstacle while the replica has a task on this node, and for the time that its successor needs to arrive.
func (q *queue) obstacleOf(w *worker) obstacle {
	own := w.written()
	if q.service != "" && slices.ContainsFunc(w.agent.unfinished(), func(other *worker) bool {
		t := other.assignment().Task
		return t.ServiceID == q.service && t.Slot == q.slot && isReplica(t) &&
			(len(own) == 0 || slices.ContainsFunc(other.written(), func(name string) bool { return slices.Contains(own, name) }))
	}) {
		q.seen = time.Now()
	}
	if time.Since(q.seen) > 2*serverPoll {
		return obstacle{}
	}
	return q.why
}

// claimServer asks a manager whether another task serves the task's data, if that is on shared storage.
func (w *worker) claimServer(ctx context.Context, d Database, running bool) (reply protocol.ServerReply, _ error) {
	shares := slices.ContainsFunc(slices.Collect(maps.Values(d.Shared)), func(source string) bool { return source != "" })
	if !shares || d.Dir != "" && d.Shared.Locate(d.Dir) == "" {
		return reply, nil
	}
	err, claim := errNoManager, protocol.DataLockRequest{
		TaskID: w.id, Server: d.Server, Mounts: d.Shared, Running: running, OwnDisk: d.OwnDisk,
	}
	if addr := w.agent.managers.current(); addr != "" {
		err = w.agent.call(ctx, addr, protocol.PathServers, claim, &reply)
	}
	if err != nil {
		return reply, errdefs.ErrUnavailable.WithMessage("cannot ask a manager who uses the shared storage: " + err.Error())
	}
	return reply, nil
}

// Intruders returns what endangers the data of running tasks, by the ID of their service. It also tells the managers of servers on shared
// storage that were not known at their start.
func (a *Agent) Intruders(ctx context.Context) (map[string]Intruder, error) {
	workers, exclusive := map[string]*worker{}, map[string]bool{}
	for _, w := range a.unfinished() {
		t, s := w.assignment(), w.current()
		if guardsServer(t) && s.ContainerStatus != nil && !tasklife.Before(s.State, swarm.TaskStateStarting) {
			workers[s.ContainerStatus.ContainerID], exclusive[s.ContainerStatus.ContainerID] = w, t.Exclusive
		}
	}
	out := map[string]Intruder{}
	if len(workers) == 0 {
		return out, nil
	}
	found, serving := a.cfg.Runner.Intruders(ctx, exclusive)
	var failed error
	for _, id := range serving {
		d, inspectErr := a.cfg.Runner.Database(ctx, id)
		r, err := workers[id].claimServer(ctx, d, true)
		if failed = errors.Join(failed, inspectErr, err); r.Holder != "" {
			found[id] = Intruder{Name: "task " + r.Holder, Data: d.Dir, Server: d.Name}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(found)) {
		out[workers[id].assignment().Task.ServiceID] = found[id]
	}
	return out, failed
}

// ReplacedDirectories returns the results of Writers.ReplacedDirectory for projects in place, by the ID of the service.
func (a *Agent) ReplacedDirectories() map[string]string {
	paths := map[string]string{}
	for _, w := range a.unfinished() {
		t, c := w.assignment(), w.current().ContainerStatus
		if c == nil || t.Service.Labels[label.InPlace] == "" || !isReplica(t.Task) {
			continue
		}
		if path := a.cfg.Runner.ReplacedDirectory(c.ContainerID); path != "" {
			paths[t.Task.ServiceID] = path
		}
	}
	return paths
}
