package services

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// The task of a one-off command is like a hook, but the API creates it, no deploy waits for it, and it is never replaced.

// observeOneOff records the renewals of leases. It uses this leader's clock, so that an election or a wrong clock ends no command.
func (l *Loop) observeOneOff(e store.Event) {
	t := e.Object().(*store.Task)
	switch old, _ := e.Old.(*store.Task); {
	case t.OneOff == nil:
	case e.New == nil:
		delete(l.renewed, t.ID)
	case old == nil || *old.OneOff != *t.OneOff:
		l.renewed[t.ID], l.dirty[t.ServiceID] = time.Now(), true
	}
}

// followOneOffs starts the commands whose clients have attached, and removes those that have lost their client or their node.
func (g gate) followOneOffs() {
	for _, t := range g.oneOffs {
		renewed, known := g.renewed[t.ID]
		if !known || t.DesiredState == swarm.TaskStateRemove { // the event of a new task is on its way
			continue
		}
		end := renewed.Add(store.OneOffLease)
		if !end.After(g.now) || !tasklife.Ended(t) && g.hookLost(t) {
			g.d.remove([]*store.Task{t})
			continue
		}
		g.d.wake(end)
		if t.OneOff.Attached && t.DesiredState == swarm.TaskStateReady && t.Status.State == swarm.TaskStateReady && !g.data.bars(t, g.d) {
			g.d.update(toldToStart(t, swarm.TaskStateComplete))
		}
	}
}
