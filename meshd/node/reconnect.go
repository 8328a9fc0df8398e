package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/backup/reconnect"
	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// After a restore, the only manager may have an address that the other nodes do not know, and the former managers are workers.

const (
	// lostAfter is how long a node is without managers until it waits for a restored one. The restored manager considers it down, and
	// replaces its tasks, after 13 s.
	lostAfter = 4 * time.Second
	// lostPoll is how often a node without a session with the managers checks whether it has one again.
	lostPoll = time.Second
	// demotedPoll is how often a manager without a leader asks whether the swarm was restored without it.
	demotedPoll = 3 * time.Second
	// confirmedFor is how long the answer counts that this node still is a manager.
	confirmedFor = time.Minute
)

// awaitRestoredManager lets a restored manager find this worker while it has no session with any manager.
func (n *Node) awaitRestoredManager(ctx context.Context) error {
	var lost atomic.Bool
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() {
		reconnect.Serve(n.port.Reconnects(), func(id string, at netip.AddrPort) {
			if lost.Load() {
				n.log.Info("called by a restored manager", "node", id, "address", at)
				n.Agent.AddManager(swarm.Peer{NodeID: id, Addr: at.String()})
			}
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

// awaitDemotion returns ErrRoleChanged if this manager has become a worker while it had no leader, because the swarm was restored from a
// backup on another node. Only managers of the restored swarm can tell.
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
			return fmt.Errorf("%w: it is a worker in the restored swarm", ErrRoleChanged)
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
		err := admission.RenewIf(once, client, p.Addr, n.Keeper, n.acceptRole(ctx))
		cancel()
		if err == nil || errors.Is(err, errLogNeeded) {
			return true
		}
	}
	return false
}
