package volumes

import (
	"fmt"
	"slices"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// Warnings returns what may surprise the user who has just created or updated a service with this number of slots.
func Warnings(v *store.View, s *store.Service, slots int) []string {
	return slices.Concat(scaledDown(v, s, slots), missing(v, s), apart(v, s), optionWarnings(v, s, slots))
}

// scaledDown says how many members the last update has left, if it has removed some.
func scaledDown(v *store.View, s *store.Service, slots int) []string {
	if s.PreviousSpec == nil {
		return nil
	}
	if m, shrinks := AfterScaling(v, s, s.PreviousSpec, slots); shrinks {
		return []string{m.String()}
	}
	return nil
}

// missing returns a warning for each missing volume or choice that the first task of a service waits for.
func missing(v *store.View, s *store.Service) (out []string) {
	t := firstTask(s)
	h := NewLocator(v).HomeOf(t)
	if why := h.Undecided(); why != "" {
		out = append(out, "the task will wait, because "+why)
	}
	for _, copies := range h.Volumes {
		if lostTo(v, t, copies[0]) {
			out = append(out, "the task will wait, because "+Loss(copies[0])+": "+adviceAfterLoss(v, copies[0]))
		}
	}
	return out
}

// apart returns a warning for each volume of a single replica that a service cannot share with another one that mounts it.
func apart(v *store.View, s *store.Service) (out []string) {
	if !bound(v, s) {
		return nil
	}
	l := NewLocator(v)
	for _, name := range common(v, s) {
		for _, o := range l.sharers(name) {
			if o.ID != s.ID && (claims(v, s, name) || claims(v, o, name)) && !l.meet(s, o) {
				out = append(out, fmt.Sprintf("services %s and %s have separate copies of volume %s, because their placement or their data keeps them on different nodes: "+
					`if they should see the same files, allow them the same node and run "meshctl doctor"`, s.Spec.Name, o.Spec.Name, name))
				break
			}
		}
	}
	return out
}

// meet reports whether all tasks of two services can run on one node, or one of them can run nowhere.
func (l Locator) meet(a, b *store.Service) bool {
	possible := func(s *store.Service) (ids []string) {
		if h := l.HomeOf(firstTask(s)); len(h.Nodes) > 0 {
			return h.Nodes
		}
		rules, _ := placement.RulesOf(&s.Spec.TaskTemplate) // the API has checked them
		for _, n := range l.view.Nodes() {
			if rules.Allow(n) {
				ids = append(ids, n.ID)
			}
		}
		if placed := nodesOf(l.view, s, namesOf(s, &s.Spec.TaskTemplate, 1)); overlap(placed, ids) {
			return placed // it is about to own its volumes there
		}
		return ids
	}
	x, y := possible(a), possible(b)
	return accompanies(l.view, a) && accompanies(l.view, b) && (len(x) == 0 || len(y) == 0 || overlap(x, y))
}
