package admission

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// checkEncrypts refuses a new node of release 0.7 unless it shares a trusted subnet with all others, since its traffic is plain text.
func checkEncrypts(s *store.Store, n *store.Node) error {
	allowed := n.Capability() >= store.Capability
	s.View(func(v *store.View) { allowed = allowed || v.Cluster().MaySendPlain(n, v.Nodes()) })
	if allowed {
		return nil
	}
	return rpc.Errorf(errdefs.ErrFailedPrecondition,
		"this swarm encrypts all traffic between nodes, which meshd %s cannot do: upgrade it, and join again", n.MeshdVersion())
}
