package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/transport/reconnect"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// After a move or a restore, the managers may have addresses that workers do not know. After a restore, the former managers are workers.

const (
	// lostAfter is how long a node is without managers until it accepts other addresses of them. It is far below the time after which
	// a manager replaces the tasks of a machine that still responds.
	lostAfter = 4 * time.Second
	// lostPoll is how often a node without a session with the managers checks whether it has one again.
	lostPoll = time.Second
	// demotedPoll is how often a manager without a leader asks whether it still is a member of raft.
	demotedPoll = 3 * time.Second
	// confirmedFor is how long the answer counts that this node still is a manager.
	confirmedFor = time.Minute
)

// awaitManagersCall lets a manager find this worker while it has no session with any manager.
func (n *Node) awaitManagersCall(ctx context.Context) error {
	var lost atomic.Bool
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() {
		reconnect.Serve(n.port.Reconnects(), func(id string, at netip.AddrPort) string {
			session := n.Agent.Session()
			if slices.Contains(n.Record().Managers, swarm.Peer{NodeID: id, Addr: session}) {
				return session
			}
			if lost.Load() && session == "" {
				n.log.Info("called by a manager", "node", id, "address", at)
				n.useManager(swarm.Peer{NodeID: id, Addr: at.String()})
			}
			return ""
		})
	})
	for since := time.Now(); ctx.Err() == nil; tick.Sleep(ctx, lostPoll) {
		if n.Agent.Connected() {
			lost.Store(false)
			n.Agent.AwaitLoss(ctx)
			since = time.Now()
		}
		lost.Store(time.Since(since) >= lostAfter)
	}
	return nil
}

// awaitDemotion returns ErrRoleChanged if this manager has no leader because it is not a member of raft, for example after the swarm
// was restored from a backup on another node. Only the other managers can tell.
func (n *Node) awaitDemotion(ctx context.Context) error {
	lost := time.Now()
	for tick.Wait(ctx, demotedPoll) {
		if leader, _ := n.Manager.Leader(); leader != "" {
			lost = time.Now()
		}
		if time.Since(lost) < lostAfter {
			continue
		}
		if n.renewAnywhere(ctx) {
			lost = time.Now().Add(confirmedFor)
		}
		if n.Keeper.Identity().Role == certs.RoleWorker {
			return fmt.Errorf("%w: it is not a member of raft", ErrRoleChanged)
		}
	}
	return nil
}

// renewAnywhere gets a certificate for the node's present role from any manager that answers, and reports whether one did.
func (n *Node) renewAnywhere(ctx context.Context) bool {
	client := rpc.NewClient(n.Keeper)
	defer client.Close()
	for _, p := range n.others() {
		once, cancel := context.WithTimeout(ctx, StartTimeout/4)
		err := admission.RenewIf(once, client, p.Addr, n.Keeper, n.inRaft(), n.acceptRole(ctx))
		cancel()
		if err == nil || errors.Is(err, errLogNeeded) {
			return true
		}
	}
	return false
}
