package scheduler

import (
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// A successor is placed while the task that it replaces still runs. That task no longer counts when tasks are spread, or each update
// would empty one node. It keeps its ports and resources, which only its own successor may take.

// observeSuccessor records whether t is going to replace another task. gone is set if t was removed.
func (l *Loop) observeSuccessor(t *store.Task, gone bool) {
	old, replaces := l.tasks[t.Replaces], !gone && tasklife.Wanted(t) && !tasklife.Ended(t)
	if old.node == nil || replaces == (old.successor == t.ID) {
		return
	}
	l.untrack(t.Replaces)
	if old.successor = ""; replaces {
		old.successor = t.ID
	}
	l.add(t.Replaces, old.node, old.usage)
}

// placeSuccessor places a task that may have the ports and resources of the one that it replaces.
func (l *Loop) placeSuccessor(t *store.Task, g *group) result {
	old := l.tasks[t.Replaces]
	if old.node == nil || g.fits(old.node) {
		return l.placeOne(t, g)
	}
	l.untrack(t.Replaces)
	defer l.add(t.Replaces, old.node, old.usage)
	if g.fits(old.node) { // what the group knows of the nodes holds neither for this task nor after it
		g.ranking, g.reason = nil, ""
		defer func() { g.ranking = nil }()
	}
	return l.placeOne(t, g)
}
