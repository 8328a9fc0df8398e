package fence

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// level is the first one with leases. An earlier node would run a fenced task without one, and an earlier leader would renew none.
const level = store.LevelKinds

// Supported reports whether the node with this description can run fenced tasks.
func Supported(d swarm.NodeDescription) bool {
	n := store.Node{Node: swarm.Node{Description: d}}
	return n.Capability() >= level
}

// Admit returns an error that names the nodes to upgrade if a service cannot begin to be fenced. old is the stored service, or nil.
func Admit(v *store.View, s *swarm.ServiceSpec, old *store.Service) error {
	if !Requested(s.Labels) || old != nil && Requested(old.Spec.Labels) {
		return nil
	}
	return v.Require("label "+label.Fence, store.Need{Level: level, Nodes: level})
}
