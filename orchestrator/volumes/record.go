package volumes

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Record makes the services of tasks that have started the owners of their volumes, on the nodes of these tasks. It ignores other tasks.
// reports has what the nodes have reported, by task ID, also of the kept volumes of other tasks. Call it once in a transaction.
func Record(tx *store.Tx, tasks []*store.Task, reports map[string]protocol.StatusUpdate) {
	r := newRecorder(tx)
	for id, u := range reports {
		if t := tx.Task(id); t != nil && len(u.Kept) > 0 {
			r.keep(t, u.Kept)
		}
	}
	for _, t := range tasks {
		s, spec := tx.Service(t.ServiceID), tx.Spec(t.ServiceID, t.SpecVersion)
		if s != nil && spec != nil && tasklife.Wanted(t) && tasklife.Started(t) {
			names := slices.DeleteFunc(namesOf(s, &spec.Template, t.Slot), func(name string) bool { return leaves(tx.View, s, name, t.NodeID) })
			r.own(s.Spec.Name, names, t.NodeID, reports[t.ID].Marks)
		}
	}
	r.commit()
}

// leaves reports whether a task of a service has a volume only until it is replaced, since the data is on another node.
func leaves(v *store.View, s *store.Service, name, nodeID string) bool {
	if c := ownedBy(v, s, name); c != nil {
		return c.NodeID != nodeID && requiresHome(v, s)
	}
	here := v.Volume(name, nodeID)
	return here != nil && here.Released && JoinTarget(v, here) != nil || stray(v, s, name, here)
}

// stray reports whether a copy is only that of a further replica, while a service has its data from a former name. c may be nil.
func stray(v *store.View, s *store.Service, name string, c *store.Volume) bool {
	isNew := c == nil || len(c.Services) == 0 && !c.Appeared.IsZero()
	return isNew && slices.ContainsFunc(v.VolumesNamed(name), func(o *store.Volume) bool { return belongsTo(v, s, o) })
}

// belongsTo reports whether a service owns a copy, or is going to take it over from a removed service.
func belongsTo(v *store.View, s *store.Service, c *store.Volume) bool {
	return !c.Remote && (slices.Contains(c.Services, s.Spec.Name) ||
		orphaned(v, c) && requiresHome(v, s) && ownedBy(v, s, c.Name) == nil && allowedBy(v, &s.Spec.TaskTemplate)(c))
}

// orphaned reports whether a copy has owners, all of which were removed.
func orphaned(v *store.View, c *store.Volume) bool {
	return len(c.Services) > 0 && !slices.ContainsFunc(c.Services, func(owner string) bool { return v.ServiceByName(owner) != nil })
}

// ownedBy returns the copy of a volume with the data of a service, or nil if there is none.
func ownedBy(v *store.View, s *store.Service, name string) *store.Volume {
	for _, c := range v.VolumesNamed(name) {
		if !c.Remote && slices.Contains(c.Services, s.Spec.Name) {
			return c
		}
	}
	return nil
}

// Adopt records the volumes of a service that does not exist yet. nodes has the ID of the node with the data of each slot.
func Adopt(tx *store.Tx, spec swarm.ServiceSpec, nodes map[int]string) {
	r := newRecorder(tx)
	for _, slot := range slices.Sorted(maps.Keys(nodes)) {
		r.own(spec.Name, namesOf(&store.Service{Service: swarm.Service{Spec: spec}}, &spec.TaskTemplate, slot), nodes[slot], nil)
	}
	r.commit()
}

// recorder collects changes of volumes by name and node, because a transaction may change each only once.
type recorder struct {
	tx      *store.Tx
	changed map[string]map[string]*store.Volume
	// keys has the new keys of kept volumes, by service ID.
	keys map[string][]string
}

func newRecorder(tx *store.Tx) recorder {
	return recorder{tx, map[string]map[string]*store.Volume{}, map[string][]string{}}
}

// own makes a service an owner of volumes on a node, and of no other copies of them.
func (r recorder) own(service string, names []string, nodeID string, marks protocol.VolumeIDs) {
	n := r.tx.Node(nodeID)
	if n == nil {
		return
	}
	for _, name := range names {
		copies := r.copies(name)
		if c := copies[nodeID]; c != nil && c.Stale { // the task is about to be stopped
			continue
		}
		for _, c := range copies {
			c.Abandoned = c.Abandoned || slices.Equal(c.Services, []string{service}) && Disposable(r.tx.View, c)
			c.Services = slices.DeleteFunc(slices.Clone(c.Services), func(owner string) bool { return owner == service })
		}
		if copies[nodeID] == nil {
			copies[nodeID] = newCopy(name, n, "")
		}
		c := copies[nodeID]
		c.Services = append(slices.DeleteFunc(c.Services, func(owner string) bool { return r.tx.ServiceByName(owner) == nil }), service)
		slices.Sort(c.Services)
		c.Released, c.Abandoned, c.Blank = false, false, false
		r.identify(c, marks[name])
	}
}

// identify stores the mark with which a task has started. It is newer than that of the node's last report.
func (r recorder) identify(c *store.Volume, m protocol.VolumeID) {
	v := r.tx.View
	switch {
	case m == "" || !m.Valid() || c.Remote:
	case c.Mark.Matches(m) && !c.Missing:
		c.Mark = m
	case !irreplaceable(v, v.Volume(c.Name, c.NodeID)) || !irreplaceable(v, c):
		renew(c, m)
	}
}

// copies returns the copies of a volume by node ID. The caller may change them.
func (r recorder) copies(name string) map[string]*store.Volume {
	if r.changed[name] == nil {
		r.changed[name] = map[string]*store.Volume{}
		for _, c := range r.tx.VolumesNamed(name) {
			r.changed[name][c.NodeID] = new(*c)
		}
	}
	return r.changed[name]
}

func (r recorder) commit() {
	for id, keys := range r.keys {
		s := *r.tx.Service(id)
		s.Data.Kept = slices.Sorted(slices.Values(slices.Concat(s.Data.Kept, keys)))
		r.tx.Update(&s)
	}
	for _, copies := range r.changed {
		for _, c := range copies {
			switch old := r.tx.Volume(c.Name, c.NodeID); {
			case old == nil:
				r.tx.Create(c)
			case !slices.Equal(old.Services, c.Services) || old.Released != c.Released || old.Mark != c.Mark:
				r.tx.Update(c)
			}
		}
	}
}
