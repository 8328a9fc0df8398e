package dispatcher

import (
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Networks that each node creates itself (store.Network.NodeLocal) have no feed. Nodes get their
// specs with tasks, and with the replies to attach requests.

// localNetworks returns the networks of a task template that its node creates itself.
func localNetworks(v *store.View, wanted []swarm.NetworkAttachmentConfig) []protocol.Network {
	var out []protocol.Network
	for _, c := range wanted {
		n := v.Network(c.Target)
		if n == nil {
			n = v.NetworkByName(c.Target)
		}
		if n != nil && n.NodeLocal() {
			out = append(out, localNetwork(n))
		}
	}
	return out
}

func localNetwork(n *store.Network) protocol.Network {
	return protocol.Network{ID: n.ID, Name: n.Spec.Name, Internal: n.Spec.Internal, Local: &n.Spec}
}

// splitLocal removes the networks from a request that the node creates itself, and returns them.
func splitLocal(v *store.View, req *protocol.AttachRequest) ([]protocol.LocalTo, error) {
	var out []protocol.LocalTo
	var others []protocol.AttachTo
	for _, to := range req.Networks {
		n := findNetwork(v, to.Target)
		if n == nil || !n.NodeLocal() {
			others = append(others, to)
			continue
		}
		if err := checkAttachable(n); err != nil {
			return nil, err
		}
		if !req.Local {
			return nil, rpc.Errorf(errdefs.ErrNotImplemented, "network %s has to be created by the node, which its version of meshd does not support: upgrade it", n.Spec.Name)
		}
		out = append(out, protocol.LocalTo{Target: to.Target, Network: localNetwork(n)})
	}
	req.Networks = slices.Clip(others)
	return out, nil
}
