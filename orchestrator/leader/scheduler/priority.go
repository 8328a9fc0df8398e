package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// reportTime is how long a node that has returned takes to report the states of its tasks.
const reportTime = 5 * time.Second

// priority says which of the waiting tasks get room first.
type priority int

const (
	_ priority = iota
	// ranBefore is a replica that has lost its place.
	ranBefore
	// firstReplica is a task of a service that has no other on any node.
	firstReplica
)

// presence is what a service has and had on the nodes.
type presence struct {
	// placed is set if it has a task on a node that is up.
	placed bool
	ran    map[slotID]bool
}

func (l *Loop) presenceOf(v *store.View, service string) *presence {
	p := &presence{ran: map[slotID]bool{}}
	for t := range v.EachTaskOfService(service) {
		if isReplica(t) && tasklife.Placed(t) {
			n := l.nodes[t.NodeID]
			p.placed = p.placed || tasklife.Wanted(t) && !tasklife.Ended(t) && n != nil && up(n.Node)
			p.ran[slotOf(t)] = true
		}
	}
	return p
}

// prioritize sorts the queue. Tasks without a reservation do not compete. A service's first replica is one that ran before, if any did.
func (l *Loop) prioritize(v *store.View) {
	clear(l.priorities)
	services := map[string]*presence{}
	var returning, others []*store.Task
	for _, id := range l.queue {
		t := l.pending[id]
		if t == nil || l.reservationOf(versionOf(t)).amount == (amount{}) {
			continue
		}
		if services[t.ServiceID] == nil {
			services[t.ServiceID] = l.presenceOf(v, t.ServiceID)
		}
		if services[t.ServiceID].ran[slotOf(t)] {
			l.priorities[id], returning = ranBefore, append(returning, t)
		} else {
			others = append(others, t)
		}
	}
	for _, t := range append(returning, others...) {
		if p, s := services[t.ServiceID], v.Service(t.ServiceID); !p.placed && s != nil {
			l.priorities[t.ID] = firstReplica
			p.placed = t.NodeID == "" && !volumes.Has(s) // otherwise its only node may be away
		}
	}
	if len(l.priorities) == 0 {
		return
	}
	slices.SortStableFunc(l.queue, func(a, b string) int { return cmp.Compare(l.priorities[b], l.priorities[a]) })
	if l.priorities[l.queue[0]] == firstReplica && time.Now().Before(l.reportsDue) {
		l.awaitReports(append(returning, others...))
	}
}

// expectReports notes the return of a node. Its tasks keep their reservations until it reports that they have ended.
func (l *Loop) expectReports(n *node, next *store.Node) {
	if now := time.Now(); !up(n.Node) && up(next) && n.amount != (amount{}) && now.After(l.reportsDue) {
		l.reportsDue = now.Add(reportTime)
	}
}

// awaitReports keeps further replicas from taking a part of the room that a first one may be about to get.
func (l *Loop) awaitReports(tasks []*store.Task) {
	for _, t := range tasks {
		if p := l.pins[t.ID]; l.priorities[t.ID] != firstReplica && (p == nil || p.brief) {
			delete(l.pending, t.ID)
			l.unschedulable[t.ID] = t
		}
	}
	l.recheckAt = control.Earlier(l.recheckAt, l.reportsDue)
}

// byPriority sorts the tasks of a batch.
func (l *Loop) byPriority(a, b *store.Task) int {
	return cmp.Or(cmp.Compare(l.priorities[b.ID], l.priorities[a.ID]), byVersion(a, b))
}
