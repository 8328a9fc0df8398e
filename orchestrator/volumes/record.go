package volumes

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Record makes the services of tasks that have started the owners of their volumes, on the nodes of these tasks. It ignores other tasks,
// and does nothing while the level of the cluster is too low. Call it once in a transaction.
func Record(tx *store.Tx, tasks []*store.Task) {
	r := newRecorder(tx)
	for _, t := range tasks {
		s, spec := tx.Service(t.ServiceID), tx.Spec(t.ServiceID, t.SpecVersion)
		if s != nil && spec != nil && tasklife.Wanted(t) && tasklife.Started(t) {
			r.own(s.Spec.Name, namesOf(s, &spec.Template, t.Slot), t.NodeID)
		}
	}
	r.commit()
}

// Adopt records the volumes of a service that does not exist yet. nodes has the ID of the node with the data of each slot.
func Adopt(tx *store.Tx, spec swarm.ServiceSpec, nodes map[int]string) {
	r := newRecorder(tx)
	for _, slot := range slices.Sorted(maps.Keys(nodes)) {
		r.own(spec.Name, namesOf(&store.Service{Service: swarm.Service{Spec: spec}}, &spec.TaskTemplate, slot), nodes[slot])
	}
	r.commit()
}

// recorder collects changes of volumes by name and node, because a transaction may change each only once.
type recorder struct {
	tx      *store.Tx
	changed map[string]map[string]*store.Volume
}

func newRecorder(tx *store.Tx) recorder {
	return recorder{tx, map[string]map[string]*store.Volume{}}
}

// own makes a service an owner of volumes on a node, and of no other copies of them.
func (r recorder) own(service string, names []string, nodeID string) {
	n := r.tx.Node(nodeID)
	if n == nil || r.tx.Level() < store.LevelKinds {
		return
	}
	for _, name := range names {
		copies := r.copies(name)
		if c := copies[nodeID]; c != nil && c.Stale { // the task is about to be stopped
			continue
		}
		for _, c := range copies {
			c.Services = slices.DeleteFunc(slices.Clone(c.Services), func(owner string) bool { return owner == service })
		}
		if copies[nodeID] == nil {
			copies[nodeID] = &store.Volume{Name: name, NodeID: nodeID, Hostname: n.Hostname()}
		}
		c := copies[nodeID]
		c.Services = append(slices.DeleteFunc(c.Services, func(owner string) bool { return r.tx.ServiceByName(owner) == nil }), service)
		slices.Sort(c.Services)
		c.Released = false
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
	for _, copies := range r.changed {
		for _, c := range copies {
			switch old := r.tx.Volume(c.Name, c.NodeID); {
			case old == nil:
				r.tx.Create(c)
			case !slices.Equal(old.Services, c.Services) || old.Released != c.Released:
				r.tx.Update(c)
			}
		}
	}
}

// Holding returns the copies of a volume that tasks have to wait for, and that no task uses now: those with an owner, or else all. If
// nodeID is not empty, it considers only that node. It returns an error if there are none.
func Holding(v *store.View, name, nodeID string) ([]*store.Volume, error) {
	if err := v.Require("releasing a volume", store.Need{Level: store.LevelKinds}); err != nil {
		return nil, err
	}
	copies := slices.DeleteFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return nodeID != "" && c.NodeID != nodeID })
	if len(copies) == 0 {
		return nil, notFound(name)
	}
	copies = slices.DeleteFunc(copies, func(c *store.Volume) bool { return c.Released || c.Remote || c.Stale })
	if owned := slices.DeleteFunc(slices.Clone(copies), func(c *store.Volume) bool { return len(c.Services) == 0 }); len(owned) > 0 {
		copies = owned
	}
	if len(copies) == 0 {
		return nil, errdefs.ErrConflict.WithMessage(fmt.Sprintf("volume %s keeps no task on a node", name))
	}
	for _, c := range copies {
		if err := Conflict(v, &store.VolumeOp{Volumes: []string{name}, From: c.NodeID}); err != nil && OpOn(v, name, c.NodeID).Action != store.BackUpVolumes {
			return nil, err
		}
	}
	first := copies[0]
	if copies = slices.DeleteFunc(copies, func(c *store.Volume) bool { return inUse(v, c) }); len(copies) == 0 {
		return nil, errdefs.ErrConflict.WithMessage(fmt.Sprintf("volume %s is in use by %s on node %s: first scale the service to 0",
			name, strings.Join(first.Services, ", "), first.Hostname))
	}
	return copies, nil
}

// inUse reports whether the node of a copy has a task of one of its owners that uses it and should run.
func inUse(v *store.View, c *store.Volume) bool {
	if !placement.Reached(v.Node(c.NodeID)) {
		return false
	}
	for t := range v.EachTaskOnNode(c.NodeID) {
		s, spec := v.Service(t.ServiceID), v.Spec(t.ServiceID, t.SpecVersion)
		if s != nil && spec != nil && tasklife.Wanted(t) && slices.Contains(c.Services, s.Spec.Name) && slices.Contains(namesOf(s, &spec.Template, t.Slot), c.Name) {
			return true
		}
	}
	return false
}

// Release lets tasks start without a copy. Its data stays on the node.
func Release(tx *store.Tx, c *store.Volume) {
	next := *c
	next.Services, next.Released = nil, true
	tx.Update(&next)
}
