package dispatcher

import (
	"cmp"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// checkReport rejects reports that are too long or have tasks of other nodes. Unknown tasks are
// accepted and ignored later, because they may have been removed in the meantime.
func (d *Dispatcher) checkReport(node string, req protocol.StatusReport) error {
	if len(req.Updates) > protocol.MaxStatusUpdates {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "a report may have no more than %d tasks", protocol.MaxStatusUpdates)
	}
	var err error
	d.cfg.Store.View(func(v *store.View) {
		for _, u := range req.Updates {
			if err = checkOwner(v.Task(u.TaskID), node); err != nil {
				return
			}
		}
	})
	return err
}

// checkOwner returns an error if a node may not report the status of a task. t may be nil.
func checkOwner(t *store.Task, node string) error {
	switch {
	case t == nil:
		return nil
	case t.NodeID != node:
		return rpc.Errorf(errdefs.ErrPermissionDenied, "task %s does not run on node %s", t.ID, node)
	case t.Attached():
		return rpc.Errorf(errdefs.ErrPermissionDenied, "task %s is a container that was attached by hand, and has no status to report", t.ID)
	case !tasklife.Placed(t):
		// A task of a global service has its node before the scheduler assigns it. The node may
		// know of the assignment from a manager that is ahead of this one. It retries.
		return rpc.Errorf(errdefs.ErrUnavailable, "this manager does not know yet that task %s is assigned to node %s", t.ID, node)
	}
	return nil
}

// reportableState reports whether nodes may report a state. Only managers set the others.
func reportableState(s swarm.TaskState) bool {
	switch s { //nolint:exhaustive // all others are set by managers
	case swarm.TaskStateAccepted, swarm.TaskStatePreparing, swarm.TaskStateReady, swarm.TaskStateStarting, swarm.TaskStateRunning,
		swarm.TaskStateComplete, swarm.TaskStateShutdown, swarm.TaskStateFailed, swarm.TaskStateRejected:
		return true
	}
	return false
}

// statusOf returns the stored status of a task, as far as mergeStatus needs it.
func statusOf(t *store.Task) protocol.StatusUpdate {
	return protocol.StatusUpdate{
		TaskID: t.ID, Status: t.Status, Exposed: t.Exposed, Checked: t.Checked, Volumeless: t.Volumeless, Claim: t.Claim,
	}
}

// setStatus writes a result of mergeStatus into a task.
func setStatus(t *store.Task, u protocol.StatusUpdate) {
	t.Status, t.Exposed, t.Claim = u.Status, u.Exposed, u.Claim
	t.Checked, t.Volumeless = u.Checked, u.Volumeless
	t.SetReason(*cmp.Or(u.Reason, new(reasons.TaskFromText(u.Status))))
	finishReload(t)
}

// mergeStatus returns the status that follows old after a report, and whether it needs to be stored. The report's Status is a result
// of storedStatus.
func mergeStatus(old, reported protocol.StatusUpdate) (next protocol.StatusUpdate, changed bool) {
	next = reported
	next.Exposed, next.Claim = old.Exposed, old.Claim
	next.Checked, next.Volumeless = old.Checked || reported.Checked, old.Volumeless || reported.Volumeless
	if len(reported.Exposed) > 0 {
		next.Exposed = reported.Exposed[:min(len(reported.Exposed), protocol.MaxExposed)]
	}
	if reported.Status.State == swarm.TaskStateRunning && !tasklife.Before(swarm.TaskStateRunning, old.Status.State) {
		reported.Claim.Failure = protocol.Printable(protocol.Truncate(reported.Claim.Failure, protocol.MaxStatusText))
		next.Claim = cmp.Or(reported.Claim, old.Claim)
	}
	return next, advances(old.Status, next.Status) || next.Claim != old.Claim
}

// storedStatus returns a reported status as it is stored. Texts have a limited length, ports are
// those that the scheduler gave the task, and the time is not in the future, because the restart
// delay starts at it. The time is in UTC, because encoding/json parses time zones that it cannot
// encode, and then no manager could write a snapshot. compared is that of hostPorts.
func storedStatus(v *store.View, t *store.Task, s swarm.TaskStatus, now time.Time, compared *int) swarm.TaskStatus {
	s = expectedEnd(t, s)
	s.Message, s.Err = protocol.Printable(protocol.Truncate(s.Message, protocol.MaxStatusText)), protocol.Printable(protocol.Truncate(s.Err, protocol.MaxStatusText))
	if s.ContainerStatus != nil {
		c := *s.ContainerStatus
		c.ContainerID = identity.UniqueContainerID(v, t, t.NodeID, identity.ValidContainerID(c.ContainerID))
		s.ContainerStatus = &c
	}
	if s.Timestamp = s.Timestamp.UTC(); !s.Timestamp.After(time.Time{}) || s.Timestamp.After(now) {
		s.Timestamp = now.UTC()
	}
	s.PortStatus.Ports = hostPorts(v, t, s.PortStatus.Ports, compared)
	return s
}

// maxComparedPorts limits the ports of services that are compared with those in one report, because the
// store is locked meanwhile. It is enough for a task each of 16 services with as many ports as possible.
const maxComparedPorts = 1 << 18

// hostPorts returns the host ports of a task, which the scheduler chose. Earlier versions did not
// store them. Then it returns the reported ports if the service publishes them. compared counts the
// ports of services for maxComparedPorts. Ports beyond the limit are stored with a later report.
func hostPorts(v *store.View, t *store.Task, reported []swarm.PortConfig, compared *int) []swarm.PortConfig {
	if len(t.Status.PortStatus.Ports) > 0 {
		return t.Status.PortStatus.Ports
	}
	s := v.Service(t.ServiceID)
	if len(reported) == 0 || s == nil || s.Spec.EndpointSpec == nil || len(reported) > len(s.Spec.EndpointSpec.Ports) {
		return nil
	}
	if *compared += len(s.Spec.EndpointSpec.Ports); *compared > maxComparedPorts {
		return nil
	}
	var out []swarm.PortConfig
	left := s.Spec.EndpointSpec.Ports // nodes report them in the same order, and there may be thousands
	for _, p := range reported {
		i := slices.IndexFunc(left, func(o swarm.PortConfig) bool {
			return o.PublishMode == swarm.PortConfigPublishModeHost && o.Name == p.Name && o.TargetPort == p.TargetPort &&
				(o.PublishedPort == 0 || o.PublishedPort == p.PublishedPort || p.PublishedPort == p.TargetPort)
		})
		if i < 0 {
			return nil
		}
		own := left[i]
		own.PublishedPort = p.PublishedPort // only the node knows it; all else is the service's
		out, left = append(out, own), left[i+1:]
	}
	return out
}

// expectedEnd changes a failure of a task that was to stop anyway to a shutdown. A node that comes
// back from a power cut reports exit codes that say nothing about the service.
func expectedEnd(t *store.Task, s swarm.TaskStatus) swarm.TaskStatus {
	if !tasklife.Wanted(t) && (s.State == swarm.TaskStateFailed || s.State == swarm.TaskStateRejected) {
		s.State = swarm.TaskStateShutdown
	}
	return s
}

// finishReload ends the reload of a task if its status has the result.
func finishReload(t *store.Task) {
	r := render.PendingReload(t)
	if !r.EndsWith(t.Status.Message) {
		return
	}
	ended := *t.Reload
	ended.Pending, t.Reload = false, &ended
	if t.Status.Message == r.Failed() {
		t.SpecVersion = ended.From
	}
}

// advances reports whether a status is newer than the stored one. States only move forward, and the
// status of an ended task is final.
func advances(old, next swarm.TaskStatus) bool {
	from, to := tasklife.Rank(old.State), tasklife.Rank(next.State)
	if to > from {
		return !tasklife.Before(swarm.TaskStateRunning, old.State)
	}
	return to == from && to > 0 && !sameStatus(old, next)
}

func sameStatus(a, b swarm.TaskStatus) bool {
	if (a.ContainerStatus == nil) != (b.ContainerStatus == nil) {
		return false
	}
	if a.ContainerStatus != nil && *a.ContainerStatus != *b.ContainerStatus {
		return false
	}
	return a.Message == b.Message && a.Err == b.Err && slices.Equal(a.PortStatus.Ports, b.PortStatus.Ports)
}
