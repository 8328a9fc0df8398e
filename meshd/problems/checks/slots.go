package checks

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// slot summarizes the tasks of one replica.
type slot struct {
	// serving is set if a task runs or sleeps, and done if the last one has succeeded and needs no successor.
	serving, done bool
	// next is the newest task that should run but does not yet, and last the newest that has ended or has to. Both may be nil.
	next, last *store.Task
	// lasted is the newest such task that did not end early, or nil. Whatever kept tasks before it from starting has passed.
	lasted *store.Task
	// crashes are the tasks of the current version that have ended although they should not, the newest first. Those that ended
	// early before lasted are left out.
	crashes []*store.Task
}

// slotKey is the number of a replica, or the node for a global service.
type slotKey struct {
	number int
	node   string
}

// serviceCase is the run of one service. It only uses the managers' timestamps, since the clocks of nodes may be wrong.
type serviceCase struct {
	*check.Case
	service *store.Service
	// finite is set if the tasks are meant to end.
	finite bool
	slots  []*slot
	// The numbers of slots that serve, that are done, that have a task on its way, and that there should be.
	running, done, coming, wanted int
}

// newServiceCase groups the tasks of a service. reaped has tasks that have ended, and that the store no longer has.
func newServiceCase(c *check.Case, s *store.Service, reaped []*store.Task) *serviceCase {
	sc := &serviceCase{Case: c, service: s, finite: tasklife.IsJob(s.Spec.Mode) || order.Once(&s.Spec)}
	slots := map[slotKey]*slot{}
	for t := range c.EachTaskOfService(s.ID) {
		if key, counts := sc.slotOf(t); counts {
			if slots[key] == nil {
				slots[key] = &slot{}
			}
			sc.add(slots[key], t)
		}
	}
	for _, t := range reaped {
		if key, counts := sc.slotOf(t); counts && slots[key] != nil {
			sc.add(slots[key], t)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(slots), func(a, b slotKey) int { return cmp.Or(a.number-b.number, cmp.Compare(a.node, b.node)) }) {
		sc.count(slots[key], key.node != "")
	}
	sc.wanted = len(sc.slots)
	if r := s.Active().Mode.Replicated; r != nil && r.Replicas != nil {
		sc.wanted = int(*r.Replicas)
	}
	return sc
}

// slotOf returns the slot of a task. Hooks, earlier runs of a job and tasks that are being removed do not count.
func (sc *serviceCase) slotOf(t *store.Task) (key slotKey, counts bool) {
	s := sc.service
	if key.number = t.Slot; s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil {
		key.node = t.NodeID
	}
	earlier := t.JobIteration != nil && s.JobStatus != nil && *t.JobIteration != s.JobStatus.JobIteration
	return key, !earlier && !t.Hook() && t.DesiredState != swarm.TaskStateRemove
}

func (sc *serviceCase) add(s *slot, t *store.Task) {
	switch {
	case tasklife.Ended(t) || !tasklife.Wanted(t):
		s.last = newerTask(s.last, t)
		if !endedEarly(t) {
			s.lasted = newerTask(s.lasted, t)
		}
		if sc.crashed(t) {
			s.crashes = append(s.crashes, t)
		}
	case t.Status.State == swarm.TaskStateRunning, t.Status.State == swarm.TaskStateReady && sc.service.Asleep():
		s.serving = true
	default:
		s.next = newerTask(s.next, t)
	}
}

func (sc *serviceCase) count(s *slot, global bool) {
	s.crashes = slices.DeleteFunc(s.crashes, func(t *store.Task) bool { return endedEarly(t) && newerTask(s.lasted, t) != t })
	slices.SortFunc(s.crashes, func(a, b *store.Task) int { return b.Order().Compare(a.Order()) })
	switch {
	case s.serving:
		sc.running++
	case s.next != nil:
		sc.coming++
	case s.last.Status.State == swarm.TaskStateComplete && (sc.finite || !tasklife.Wanted(s.last) && !sc.outOfAttempts(s.last)):
		s.done = true
		sc.done++
	case global && (!slices.Contains(s.crashes, s.last) || withdrawn(sc.Node(s.last.NodeID))):
		return // that node needs no task now
	}
	sc.slots = append(sc.slots, s)
}

// outOfAttempts reports whether a completed task lacks a successor only because it was restarted too often.
func (sc *serviceCase) outOfAttempts(t *store.Task) bool {
	p := sc.service.Active().TaskTemplate.RestartPolicy
	return t.Restarts > 0 && p != nil && p.Condition != swarm.RestartPolicyConditionOnFailure
}

// withdrawn reports whether a user has removed or drained a node.
func withdrawn(n *store.Node) bool {
	return n == nil || n.Spec.Availability == swarm.NodeAvailabilityDrain
}

// crashed reports whether a task of the version that should run has ended although it should not. Programs that exit without an error
// after a while, or before a long restart delay, do so on purpose.
func (sc *serviceCase) crashed(t *store.Task) bool {
	s := sc.service
	switch {
	case t.SpecVersion != s.SpecVersion && (s.Hold == nil || t.SpecVersion != s.Hold.Serving), t.Stranded, t.Slept:
		return false
	case t.Why().Has(reasons.Interrupted) && !sc.finite:
		return false
	case t.Status.State != swarm.TaskStateComplete:
		return tasklife.Failed(t)
	}
	return !sc.finite && endedEarly(t)
}

func endedEarly(t *store.Task) bool { return t.UpdatedAt.Sub(t.CreatedAt) < shortRun }

func newerTask(a, b *store.Task) *store.Task {
	if a == nil || cmp.Or(b.Order().Compare(a.Order()), cmp.Compare(b.ID, a.ID)) > 0 {
		return b
	}
	return a
}
