package scheduler

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// maxRejections limits the nodes that are remembered for a slot.
const maxRejections = 8

// rejections has the nodes that could not start the last tasks of a slot, the most recent last. It is by version and slot number.
type rejections map[version]map[int][]string

// observe takes note of a task whose state has changed.
func (r rejections) observe(t *store.Task) {
	v := versionOf(t)
	switch {
	case t.Slot == 0:
	case t.Status.State == swarm.TaskStateRunning:
		delete(r[v], t.Slot)
	case t.Status.State == swarm.TaskStateRejected, t.Status.State == swarm.TaskStateFailed && t.Why().Has(reasons.StartFailed):
		if r[v] == nil {
			r[v] = map[int][]string{}
		}
		others := slices.DeleteFunc(r[v][t.Slot], func(id string) bool { return id == t.NodeID })
		r[v][t.Slot] = append(others[max(0, len(others)+1-maxRejections):], t.NodeID)
	}
}

func (r rejections) of(t *store.Task) []string { return r[versionOf(t)][t.Slot] }

// placeElsewhere assigns a task to a node that has not rejected its slot, or else to the one that did so the longest ago. It reports false
// if only the last one is left.
func (l *Loop) placeElsewhere(t *store.Task, g *group) (result, bool) {
	for avoided := l.rejections.of(t); len(avoided) > 0 && g.reason == ""; avoided = avoided[1:] {
		req := *g.requirements
		req.barred = map[string]string{}
		for _, id := range avoided {
			req.barred[id] = "it has rejected the last attempt"
		}
		maps.Copy(req.barred, g.barred)
		if r := l.chooseNode(t, g.with(&req)); r.reason == "" {
			return r, true
		}
	}
	return result{}, false
}
