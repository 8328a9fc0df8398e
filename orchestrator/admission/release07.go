package admission

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// checkEncrypts refuses a new node of release 0.7 outside of the trusted subnets, since its traffic would be plain text.
func checkEncrypts(e protocol.Encryption, n *store.Node) error {
	trusted := slices.ContainsFunc(e.Trusted, func(p netip.Prefix) bool { return p.Contains(n.DataAddr.WithZone("")) })
	if !e.Pairs || trusted || n.Capability() >= store.Capability {
		return nil
	}
	return rpc.Errorf(errdefs.ErrFailedPrecondition,
		"this swarm encrypts all traffic between nodes, which meshd %s cannot do: upgrade it, and join again", n.MeshdVersion())
}
