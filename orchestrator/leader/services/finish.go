package services

import (
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// finishTime is how long a task on a node without meshd keeps its open connections when it has lost its traffic. It is Docker's default
// grace period. Nobody can stop that task, so its clients are then cut off, and connect to another.
const finishTime = 10 * time.Second

// letFinish begins that time for the tasks whose traffic a decision takes away, and ends it for those that have had it.
func (e *evictor) letFinish(d *decision) {
	for _, st := range d.steps {
		for _, next := range st.update {
			if !next.Stranded || tasklife.KeepsTraffic(next) {
				next.Finishing = false
			} else if e.mayFinish(e.view.Task(next.ID)) {
				next.Finishing = true
			}
		}
	}
	busy := len(d.steps) > 0 // a task may change only once in a batch
	for _, t := range e.tasks {
		if !t.Finishing {
			continue
		}
		if end := t.UpdatedAt.Add(finishTime); end.After(e.now) || busy {
			d.wake(end)
			continue
		}
		next := *t
		next.Finishing = false
		d.update(&next)
	}
}

// mayFinish reports whether a task still serves its traffic, and no successor may write to the same files. During a hold, that successor
// has the active version.
func (e *evictor) mayFinish(t *store.Task) bool {
	if !tasklife.KeepsTraffic(t) || !e.serves(t) {
		return false
	}
	active := volumes.SpecWithKept(e.service, e.service.Active())
	return e.service.Spec.Mode.Global != nil || len(volumes.Exclusive(e.withKept()))+len(volumes.Exclusive(active)) == 0
}
