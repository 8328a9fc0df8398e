package dispatcher

import (
	"maps"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Limits of the tasks in a message, in bytes. Nodes leave a manager that sends nothing for some
// seconds, so a message must arrive within that time.
const (
	// maxDelta limits tasks that can wait for the next message.
	maxDelta = 8 << 20
	// maxFull limits a full set, which must have the tasks that the node may run already.
	maxFull = 16 << 20
	// messageOverhead is reserved for the rest of a message that has a single large task.
	messageOverhead = 2 << 20
)

// nextTasks returns the changes of the node's tasks, or nil if there are none. What does not fit
// into this message follows in the next ones.
func (s *session) nextTasks(v *store.View, p pending) *protocol.Tasks {
	out := &protocol.Tasks{Full: !s.started, Index: v.Index()}
	sizes, total := render.NewSizes(), 0
	var deferred []string
	for _, id := range s.byPriority(v, p.tasks) {
		t, sent := v.Task(id), s.tasks[id]
		if t == nil || t.NodeID != s.node || !render.Assigned(t) {
			if s.countNetworks(sent.task, -1); sent.task != nil {
				delete(s.tasks, id)
				out.Remove = append(out.Remove, id)
			}
			continue
		}
		next := sentTask{task: t, service: v.Service(t.ServiceID), unfiltered: s.unfiltered(v, t), volumes: awaitedVolumes(v, t)}
		otherData := next.volumes != nil && !slices.Equal(sent.volumes, next.volumes)
		if sent.task == nil || sent.incomplete || sent.unfiltered != next.unfiltered || otherData || !sent.same(t, next.service) {
			mayWait := !out.Full // a node stops the tasks that a full set does not name
			if mayWait && sent.task == nil && len(deferred) > 0 {
				deferred = append(deferred, id)
				continue
			}
			a, size := sizes.Refer(s.assignment(v, t), t)
			if size > rpc.MaxMessage-messageOverhead { // stored before there were limits; the node rejects the task
				a.Secrets, a.Configs = nil, nil
				size = sizes.Of(a, t)
			}
			switch {
			case len(out.Set) == 0:
			case out.Full && total+size > maxFull:
				next.incomplete = true
				out.Later, deferred = append(out.Later, id), append(deferred, id)
			case mayWait && total+size > maxDelta:
				deferred = append(deferred, id)
				continue
			}
			if !next.incomplete {
				total += size
				sizes.AddReferable(a, t)
				out.Set = append(out.Set, a)
			}
		}
		s.countNetworks(sent.task, -1)
		s.countNetworks(t, 1)
		s.tasks[id] = next
	}
	if len(deferred) > 0 {
		s.deferTasks(deferred)
	}
	if !out.Full && len(out.Set)+len(out.Remove) == 0 {
		return nil
	}
	return out
}

// assignment returns a task as this node gets it.
func (s *session) assignment(v *store.View, t *store.Task) protocol.Assignment {
	a := render.Assignment(v, t)
	if tasklife.Before(t.DesiredState, swarm.TaskStateShutdown) && s.unfiltered(v, t) {
		a.Task.DesiredState = swarm.TaskStateShutdown
	}
	return a
}

// unfiltered reports whether a task has a policy that this node cannot enforce. The node must shut it down then, so that another node
// gets the replacement. Attachments are refused instead.
func (s *session) unfiltered(v *store.View, t *store.Task) bool {
	return !t.Attached() && render.Live(t) && s.cannotFilter.Load() && netpolicy.MustFilter(v, t)
}

// byPriority returns the tasks in the order in which they get space in a message. Those that have to stop come first, because a new task
// waits for their data only if its node knows that. Running tasks come last, because their nodes hardly ever need the files again.
func (s *session) byPriority(v *store.View, tasks map[string]bool) []string {
	var stopping, others, running []string
	for _, id := range slices.Sorted(maps.Keys(tasks)) {
		switch t := v.Task(id); {
		case t != nil && !tasklife.Ended(t) && (!tasklife.Wanted(t) || v.Service(t.ServiceID) == nil && !t.Attached() || s.unfiltered(v, t)):
			stopping = append(stopping, id)
		case t != nil && t.Status.State == swarm.TaskStateRunning:
			running = append(running, id)
		default:
			others = append(others, id)
		}
	}
	return slices.Concat(stopping, others, running)
}

// deferTasks marks tasks for the next message, because they did not fit into this one.
func (s *session) deferTasks(tasks []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending.tasks = addTo(s.pending.tasks, tasks...)
	s.wakeUpLocked(ofTasks)
}

// countNetworks adds sign to the number of tasks on each network of a task, if the task is live.
func (s *session) countNetworks(t *store.Task, sign int) {
	if t == nil || !render.Live(t) {
		return
	}
	for _, a := range t.NetworksAttachments {
		if s.tasksOnNetwork[a.Network.ID] += sign; s.tasksOnNetwork[a.Network.ID] == 0 {
			delete(s.tasksOnNetwork, a.Network.ID)
		}
	}
}

// sentTask is what the last assignment of a task was built from. The task's status does not matter,
// because the node reported it.
type sentTask struct {
	task    *store.Task
	service *store.Service
	// incomplete says that the assignment still has to be sent.
	incomplete bool
	// unfiltered is the result of session.unfiltered.
	unfiltered bool
	// volumes are those of a task that has yet to start.
	volumes []protocol.TaskVolume
}

// awaitedVolumes returns the volumes of a task that its node has yet to check. A release or a restore changes them.
func awaitedVolumes(v *store.View, t *store.Task) []protocol.TaskVolume {
	if !tasklife.Before(t.Status.State, swarm.TaskStateStarting) {
		return nil
	}
	return volumes.Assigned(v, t)
}

func (s sentTask) same(t *store.Task, svc *store.Service) bool {
	if s.task != t {
		if !sameAttachmentSpec(s.task, t) || s.task.Beside != t.Beside || s.task.HasGateway != t.HasGateway ||
			s.task.DesiredState != t.DesiredState || s.task.Stranded != t.Stranded ||
			s.task.SpecVersion != t.SpecVersion || !sameAttachments(s.task, t) {
			return false
		}
		if !reflect.DeepEqual(s.task.Annotations, t.Annotations) || !reflect.DeepEqual(s.task.Volumes, t.Volumes) || s.task.Fenced != t.Fenced ||
			render.PendingReload(s.task) != render.PendingReload(t) || s.task.Claim != t.Claim || s.task.OldPorts != t.OldPorts ||
			s.task.Evicted != t.Evicted {
			return false
		}
	}
	if s.service == svc || s.service == nil || svc == nil {
		// If a service was removed, its tasks keep its name until they are removed, too. Those with data are removed at once.
		return s.service == svc || svc == nil && len(volumes.Writable(&s.service.Active().TaskTemplate))+len(s.service.Data.Kept) == 0
	}
	return render.SameService(s.service, svc)
}
