package dispatcher

import (
	"math"

	"github.com/meshd/meshd/orchestrator/store"
)

// Failed reports whether a task on a node without meshd is known not to serve. It must be called on the leader.
func (d *Dispatcher) Failed(t *store.Task) bool { return d.liveness.Failed(t) }

// Serving returns a function that reports whether clients on all nodes can reach a task: every node
// that is up and knows a network of the task has acknowledged a revision in which it serves. The
// function returns false for tasks that started to serve before this manager watched the store.
//
// Serving must be called on the leader, because followers relay acknowledgements there. The
// function is valid only during the view.
func (d *Dispatcher) Serving(v *store.View) func(*store.Task) bool {
	held := map[string]uint64{}
	return func(t *store.Task) bool {
		since, known := d.cache.servingIndex(t.ID)
		if !known {
			return false
		}
		for _, n := range d.announcedOn(v, t) {
			if _, asked := held[n.ID]; !asked {
				held[n.ID] = d.heldByAll(v, n)
			}
			if held[n.ID] < since {
				return false
			}
		}
		return true
	}
}

// heldByAll returns the newest revision of a network that all its subscribers have.
func (d *Dispatcher) heldByAll(v *store.View, n *store.Network) uint64 {
	least := uint64(math.MaxUint64)
	for _, id := range subscribers(v, n) {
		least = min(least, d.liveness.Acked(id, n.ID))
	}
	return least
}
