package volumes

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Home says where the data of a task is. The zero value means that the task has none yet.
type Home struct {
	// Copies are the copies that the task should use. It needs one copy of each name, all on one node.
	Copies []*store.Volume
	// Pinned is set if the task must not run anywhere else.
	Pinned bool
}

// Nodes returns the IDs of the nodes that have all volumes of the task.
func (h Home) Nodes() (out []string) {
	for _, c := range h.Copies {
		if c.Name == h.Copies[0].Name && h.Missing(c.NodeID) == nil {
			out = append(out, c.NodeID)
		}
	}
	return out
}

// Missing returns a copy of a volume that a node does not have, or nil if the node has them all.
func (h Home) Missing(nodeID string) *store.Volume {
	for _, c := range h.Copies {
		if !slices.ContainsFunc(h.Copies, func(o *store.Volume) bool { return o.Name == c.Name && o.NodeID == nodeID }) {
			return c
		}
	}
	return nil
}

// claim is how certain it is that a copy has the data of a task. Only the copies with the strongest claim count.
type claim int

const (
	noClaim claim = iota
	// unowned is a copy that no task has used since the cluster records that.
	unowned
	// ofOther is a copy of another service that shares the volume, or that was removed and may live on under a new name.
	ofOther
	// ofPredecessor is a copy without an owner on the node of the slot's last task.
	ofPredecessor
	own
)

// HomeOf returns where the data of a task is.
func HomeOf(v *store.View, t *store.Task) Home {
	s, spec := v.Service(t.ServiceID), v.Spec(t.ServiceID, t.SpecVersion)
	if s == nil || spec == nil {
		return Home{}
	}
	var copies []*store.Volume
	best := unowned
	for _, name := range namesOf(s, &spec.Template, t.Slot) {
		for _, c := range copiesOf(v, name, t) {
			switch claim := claimOn(v, c, s, t, &spec.Template); {
			case claim > best:
				best, copies = claim, []*store.Volume{c}
			case claim == best:
				copies = append(copies, c)
			}
		}
	}
	return Home{Copies: copies, Pinned: len(copies) > 0 && isPinned(v, s)}
}

// copiesOf returns the copies of a volume. While the cluster cannot record any, it assumes one on the node of the task's predecessor.
func copiesOf(v *store.View, name string, t *store.Task) []*store.Volume {
	if v.Level() >= store.LevelKinds {
		return v.VolumesNamed(name)
	}
	if n := v.Node(previousNode(v, t)); n != nil {
		return []*store.Volume{{Name: name, NodeID: n.ID, Hostname: n.Hostname()}}
	}
	return nil
}

func claimOn(v *store.View, c *store.Volume, s *store.Service, t *store.Task, template *swarm.TaskSpec) claim {
	// Services that their constraints keep apart may use the same name for different data, such as a primary and its replica.
	allowed := func() bool {
		rules, err := placement.RulesOf(template)
		n := v.Node(c.NodeID)
		return err == nil && n != nil && rules.Allow(n)
	}
	switch {
	case c.Remote, c.Released:
		return noClaim
	case slices.Contains(c.Services, s.Spec.Name):
		return own
	case len(c.Services) > 0:
		if allowed() || !slices.ContainsFunc(c.Services, func(owner string) bool { return v.ServiceByName(owner) != nil }) {
			return ofOther
		}
	case previousNode(v, t) == c.NodeID:
		return ofPredecessor
	case allowed():
		return unowned
	}
	return noClaim
}

// previousNode returns the node of the newest other task in the slot that had a container, or "" if there is none.
func previousNode(v *store.View, t *store.Task) string {
	var last *store.Task
	for o := range v.EachTaskOfService(t.ServiceID) {
		ran := o.Status.ContainerStatus != nil && o.Status.State != swarm.TaskStateRejected && tasklife.Before(swarm.TaskStateReady, o.Status.State)
		if o.Slot == t.Slot && o.ID != t.ID && ran && (last == nil || o.CreatedAt.After(last.CreatedAt)) {
			last = o
		}
	}
	if last == nil {
		return ""
	}
	return last.NodeID
}
