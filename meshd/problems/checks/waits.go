package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// How long the status of a task that waits may stay the same.
const (
	// maxExplained applies if it has a reason, and maxSilent if it has none.
	maxExplained, maxSilent = 5 * time.Second, 3 * time.Minute
	// maxStopping is added to the grace period of the container that it waits for.
	maxStopping = 30 * time.Second
	// maxStarting is added to the time that the service gives its health check. Managers do not know the settings of the image.
	maxStarting = 10 * time.Minute
	// maxPulling limits a pull that makes progress. One that stalls fails by itself.
	maxPulling = 30 * time.Minute
)

// longWait reports a task that has waited for longer than is normal.
func (sc *serviceCase) longWait(s *slot) *check.Finding {
	switch t := s.next; {
	case t == nil, t.Why().Has(reasons.AwaitsVolume): // operations on volumes have their own check
		return nil
	case tasklife.Placed(t):
		return sc.stuckOnNode(s)
	}
	return sc.unplaced(s)
}

// lateWake reports a service that takes longer to wake than its clients wait.
func (sc *serviceCase) lateWake(s *slot) *check.Finding {
	t := s.next
	if sc.running > 0 || t == nil || !t.Dormant || t.Why().Has(reasons.AwaitsVolume) {
		return nil
	}
	blocked := t.Why().Has(reasons.AwaitsStop) && !sc.service.Asleep()
	if t.DesiredState != swarm.TaskStateRunning && !blocked {
		return nil
	}
	idle := elastic.Sleeps(sc.service)
	if idle.Wait == 0 || !sc.Passed(t.UpdatedAt.Add(idle.Wait)) {
		return nil
	}
	f := &check.Finding{Brief: " does not wake", CausedBy: []string{check.NodeDown(t.NodeID), EngineSilent(t.NodeID)}, Problem: store.Problem{
		Reason: catalog.WakeFailed, Severity: store.SeverityError, Since: t.UpdatedAt, Task: t.ID,
		Cause:  fmt.Sprintf(" did not wake within %v, so its clients are refused: its task is %s", idle.Wait, t.Status.State),
		Advice: fmt.Sprintf("see `meshctl service logs %s`. If it needs more time to start, raise its label mesh.idle.wait", sc.service.Spec.Name),
	}}
	if blocked {
		f.Cause = fmt.Sprintf(" did not wake within %v, so its clients are refused: its last task has not stopped yet", idle.Wait)
		f.Advice = "make its program exit on SIGTERM, or set mesh.idle.wait above its stop grace period"
	}
	return f
}

func (sc *serviceCase) stuckHook() *check.Finding {
	if h := sc.service.Hold; h != nil {
		if t := sc.Task(h.Task); t != nil && tasklife.Before(t.Status.State, swarm.TaskStateStarting) {
			return sc.longWait(&slot{next: t})
		}
	}
	return nil
}

// unplaced reports a task that gets no node or no address.
func (sc *serviceCase) unplaced(s *slot) *check.Finding {
	t, limit := s.next, maxExplained
	if t.Status.Err == "" {
		limit = maxSilent
	}
	if s.last != nil && !tasklife.Ended(s.last) && placement.Reached(sc.Node(s.last.NodeID)) { // it may need what that task has
		limit += graceOf(sc.View, s.last) + maxStopping
	}
	if !sc.Passed(t.Began().Add(limit)) {
		return nil
	}
	f := sc.failed(t, catalog.Unschedulable, sc.shortfall())
	f.Since = t.Began()
	switch {
	case t.Why().Has(reasons.VolumeAway):
		f.Check, f.Reason, f.Brief, f.CausedBy = "volumes", catalog.WaitsForVolume, " waits for its volume", []string{sc.wrongData()}
		for _, id := range volumes.NewLocator(sc.View).HomeOf(t).Nodes {
			f.CausedBy = append(f.CausedBy, check.NodeDown(id))
		}
	case t.Status.Err == "":
		f.Reason, f.Cause, f.Advice = catalog.TaskWaits, f.Brief+": a task waits for the managers", "read `journalctl -u meshd` on the leader"
	case t.Why().Has(reasons.DiskFull):
		for _, n := range sc.Nodes() {
			if placement.FullDisk(n) != "" {
				f.CausedBy = append(f.CausedBy, check.DiskFull(n.ID))
			}
		}
	default:
		if before := cmp.Or(sc.Task(t.Replaces), s.last); before != nil {
			f.CausedBy = []string{check.NodeDown(before.NodeID)}
			if n := sc.Node(before.NodeID); n != nil && n.Spec.Availability == swarm.NodeAvailabilityDrain && sc.running > 0 {
				f.Severity = store.SeverityNote // the user has taken its place away, and the service still works
			}
		}
	}
	return f
}

// wrongData returns the ID of the problem that a volume of the service is missing or split.
func (sc *serviceCase) wrongData() string {
	return check.ID(store.KindService, sc.service.ID, "volumes", "data")
}

// stuckOnNode reports a task that its node does not start.
func (sc *serviceCase) stuckOnNode(s *slot) *check.Finding {
	t, n := s.next, sc.Node(s.next.NodeID)
	if !placement.Reached(n) {
		return nil
	}
	reason, since, limit := tasklife.Problem(t), t.UpdatedAt, maxExplained
	advice := "it starts by itself when that is resolved; on the node, `journalctl -u meshd -u docker` has the details"
	causes := []string{check.NodeDown(n.ID), EngineSilent(n.ID), sc.wrongData()}
	switch {
	case t.Why().Has(reasons.Pulling):
		reason, since, limit = "it is still pulling its image", t.Began(), maxPulling
		advice = "wait, or check the node's connection to the registry"
	case t.Why().Has(reasons.AwaitsStop | reasons.AwaitsLease):
		if limit = maxStopping; sc.Passed(since.Add(limit)) { // the search for the grace period is slow
			limit += longestGrace(sc.View, t)
		}
		if s.last != nil {
			causes = append(causes, check.NodeDown(s.last.NodeID))
		}
		if t.Why().Has(reasons.AwaitsStop) {
			advice = "it starts by itself when the other container has stopped; on its node, find that with `docker ps`, and end it with `docker kill`"
		} else {
			limit += fence.Expiry
		}
	case t.Why().Has(reasons.SecondServer):
		advice = waitingServerAdvice(sc.View, sc.service)
	case tasklife.Unhealthy(t):
		reason = agent.ErrUnhealthy.Error() + strings.TrimPrefix(reason, tasklife.LeftUnhealthy)
		advice = fmt.Sprintf("it keeps running, and serves if no other task can. Wait if it imports data, or correct the check; see `meshctl service logs %s`", sc.service.Spec.Name)
	case reason != "":
		if t.Why().Has(reasons.PullRetried) {
			reason, advice = explain(failureOf(sc.View, sc.service, t))
			since = t.Began()
		}
	case tasklife.In(t, tasklife.AheadOfData), t.Status.State == swarm.TaskStateReady && t.DesiredState == swarm.TaskStateReady:
		return nil // the leader holds it back, as for a restart delay
	case t.Status.State == swarm.TaskStateStarting:
		reason, limit = "it has not become healthy", maxStarting
		advice = fmt.Sprintf("see what the program does: `meshctl service logs %s`", sc.service.Spec.Name)
		if h := containerOf(sc.View, t).Healthcheck; h != nil {
			limit += h.StartPeriod + time.Duration(h.Retries+1)*(h.Interval+h.Timeout)
		}
	default:
		reason, limit = fmt.Sprintf("it stays in the state %q, and the node gives no reason", t.Status.State), maxSilent
		advice = "on the node, check that `docker ps` responds, and read `journalctl -u meshd -u docker`"
	}
	if !sc.Passed(since.Add(limit)) {
		return nil
	}
	return &check.Finding{Brief: sc.shortfall(), CausedBy: causes, Problem: store.Problem{
		Reason: catalog.TaskWaits, Severity: sc.severity(), Since: since, Task: t.ID, Advice: advice,
		Cause: fmt.Sprintf("%s: a task waits on node %s: %s", sc.shortfall(), check.OfNode(n).Name, reason),
	}}
}

// longestGrace returns the longest grace period of a task and of those that it may wait for.
func longestGrace(v *store.View, t *store.Task) time.Duration {
	longest := graceOf(v, t)
	for _, o := range slices.AppendSeq(slices.Collect(v.EachTaskOfService(t.ServiceID)), v.EachTaskOnNode(t.NodeID)) {
		if !tasklife.Wanted(o) && !tasklife.Ended(o) {
			longest = max(longest, graceOf(v, o))
		}
	}
	return longest
}

func graceOf(v *store.View, t *store.Task) time.Duration {
	return *cmp.Or(containerOf(v, t).StopGracePeriod, new(time.Duration))
}

func containerOf(v *store.View, t *store.Task) *swarm.ContainerSpec {
	return cmp.Or(cmp.Or(v.Spec(t.ServiceID, t.SpecVersion), &store.Spec{}).Template.ContainerSpec, &swarm.ContainerSpec{})
}
