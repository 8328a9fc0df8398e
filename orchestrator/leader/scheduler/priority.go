package scheduler

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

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
	placed bool
	ran    map[slotID]bool
}

func presenceOf(v *store.View, service string) *presence {
	p := &presence{ran: map[slotID]bool{}}
	for t := range v.EachTaskOfService(service) {
		if isReplica(t) && tasklife.Placed(t) {
			p.placed, p.ran[slotOf(t)] = p.placed || tasklife.Wanted(t) && !tasklife.Ended(t), true
		}
	}
	return p
}

// prioritize sorts the queue. Tasks without a reservation do not compete.
func (l *Loop) prioritize(v *store.View) {
	clear(l.priorities)
	services := map[string]*presence{}
	for _, id := range l.queue {
		t := l.pending[id]
		if t == nil || l.reservationOf(versionOf(t)).amount == (amount{}) {
			continue
		}
		if services[t.ServiceID] == nil {
			services[t.ServiceID] = presenceOf(v, t.ServiceID)
		}
		switch p, s := services[t.ServiceID], v.Service(t.ServiceID); {
		case !p.placed && s != nil:
			l.priorities[id] = firstReplica
			p.placed = t.NodeID == "" && !volumes.Has(s) // otherwise its only node may be away
		case p.ran[slotOf(t)]:
			l.priorities[id] = max(l.priorities[id], ranBefore)
		}
	}
	if len(l.priorities) > 0 {
		slices.SortStableFunc(l.queue, func(a, b string) int { return cmp.Compare(l.priorities[b], l.priorities[a]) })
	}
}

// byPriority sorts the tasks of a batch.
func (l *Loop) byPriority(a, b *store.Task) int {
	return cmp.Or(cmp.Compare(l.priorities[b.ID], l.priorities[a.ID]), byVersion(a, b))
}
