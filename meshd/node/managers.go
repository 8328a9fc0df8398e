package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// preferred returns the managers. If this node is one, it comes first, since a session with itself needs no network.
func (n *Node) preferred() []swarm.Peer {
	rec := n.Record()
	if n.Manager == nil {
		return rec.Managers
	}
	out := []swarm.Peer{{NodeID: rec.NodeID, Addr: rec.AdvertiseAddr.String()}}
	for _, p := range rec.Managers {
		if p.NodeID != rec.NodeID {
			out = append(out, p)
		}
	}
	return out
}

// others returns the other managers, including those that only raft knows.
func (n *Node) others() []swarm.Peer {
	rec := n.Record()
	peers := rec.Managers
	if n.Manager != nil {
		peers = append(n.Manager.Peers(), peers...)
	}
	var out []swarm.Peer
	for _, p := range peers {
		if p.NodeID != rec.NodeID {
			out = append(out, p)
		}
	}
	return out
}

func addrsOf(peers []swarm.Peer) (out []string) {
	for _, p := range peers {
		out = append(out, p.Addr)
	}
	return out
}

// tryManagers calls ask with the address of each manager until one call succeeds. It returns the last error if none does.
func tryManagers(ctx context.Context, managers []swarm.Peer, ask func(addr string) error) error {
	err := errors.New("no manager known")
	for _, p := range managers {
		if err = ask(p.Addr); err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

// Enter makes a new manager a voter in raft and waits until its store has the cluster's state. It does nothing for workers.
func (n *Node) Enter(ctx context.Context, managers []swarm.Peer) error {
	if n.Manager == nil {
		return nil
	}
	n.entering.Store(true)
	rec := n.Record()
	err := tryManagers(ctx, managers, func(addr string) error {
		return admission.JoinRaft(ctx, n.Client, addr, rec.AdvertiseAddr.String())
	})
	if err != nil {
		return fmt.Errorf("join raft: %w", err)
	}
	n.entering.Store(false)
	return n.Manager.Store().Await(ctx, func(v *store.View) bool { return v.Node(rec.NodeID) != nil })
}

// inRaft reports whether this node expects to be a member of raft.
func (n *Node) inRaft() bool { return n.Manager != nil && !n.entering.Load() }

// Withdraw removes an accepted node from the cluster again because it cannot start.
func Withdraw(ctx context.Context, k *certs.Keeper, managers []swarm.Peer) error {
	client := rpc.NewClient(k)
	defer client.Close()
	return tryManagers(ctx, managers, func(addr string) error { return admission.Leave(ctx, client, addr, true) })
}

// leaveTimeout is the timeout for requests to managers that may be gone.
const leaveTimeout = 10 * time.Second

// Leave asks the managers to remove this node from the cluster. The last manager asks itself. Without force, they refuse if they would
// lose their quorum.
func (n *Node) Leave(ctx context.Context, force bool) error {
	if n.Agent.MayBeClone() { // the managers would remove the original
		return rpc.Errorf(errdefs.ErrUnavailable, "no manager has accepted this machine at its new address yet. Use `--force` to leave without telling them")
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	managers := n.others()
	if n.Manager != nil {
		rec := n.Record()
		managers = append(managers, swarm.Peer{NodeID: rec.NodeID, Addr: rec.AdvertiseAddr.String()})
	}
	return tryManagers(ctx, managers, func(addr string) error { return admission.Leave(ctx, n.Client, addr, force) })
}
