package manager

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/transport/reconnect"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// reconnectFast is the pause between two rounds during the first reconnectHurry of a term, and reconnectSlow the one after that.
	reconnectFast, reconnectSlow, reconnectHurry = 2 * time.Second, 30 * time.Second, time.Minute
	// reconnectEnd is how long a node is called after it went down, or after a restore.
	reconnectEnd = 30 * 24 * time.Hour
	// reconnectsAtOnce limits the calls at the same time.
	reconnectsAtOnce = 64
)

// reconnectNodes calls the workers that may not know this manager's address, because it has moved or was restored from a backup.
func (m *Manager) reconnectNodes(ctx context.Context) error {
	own, err := netip.ParseAddrPort(m.addr)
	if err != nil || m.simulated {
		<-ctx.Done()
		return nil //nolint:nilerr // a host name, in simulations only
	}
	call := func(ctx context.Context, addr netip.Addr) (netip.AddrPort, error) {
		return reconnect.Call(ctx, m.keeper, netip.AddrPortFrom(addr, own.Port()), own)
	}
	for began, pause := time.Now(), reconnectFast; tick.Wait(ctx, pause); {
		elsewhere := map[netip.AddrPort]bool{}
		rpc.AskAll(ctx, m.lostNodes(), rpc.Fanout{Parallel: reconnectsAtOnce}, call, func(_ int, session netip.AddrPort, _ error) {
			if session.IsValid() && session != own { // errors are usual, since most of these machines are off
				elsewhere[session] = true
			}
		})
		for addr := range elsewhere {
			m.yieldTo(ctx, addr.String())
		}
		if time.Since(began) > reconnectHurry {
			pause = reconnectSlow
		}
	}
	return nil
}

// lostNodes returns the addresses of nodes without a session. The only manager knows these before they count as down.
func (m *Manager) lostNodes() (out []netip.Addr) {
	alone, connected := len(m.Members()) == 1, m.dispatcher.Nodes()
	slices.Sort(connected)
	m.store.View(func(v *store.View) {
		for _, n := range v.Nodes() {
			_, here := slices.BinarySearch(connected, n.ID)
			lost := alone && !here
			if n.Status.State == swarm.NodeStateDown {
				lost = n.Why() != reasons.Left && min(time.Since(n.UpdatedAt), time.Since(v.Cluster().Restored)) < reconnectEnd
			}
			if lost && n.ID != m.nodeID && n.DataAddr.IsValid() {
				out = append(out, n.DataAddr)
			}
		}
	})
	return out
}

// ReplacedError is the rpc.ErrClone of the only manager, which has no other way to learn where its cluster is.
type ReplacedError struct{ By swarm.Peer }

// Error implements error.
func (e *ReplacedError) Error() string {
	return fmt.Sprintf("this machine is a copy of node %s, which runs at %s", e.By.NodeID, e.By.Addr)
}

// Unwrap returns the class.
func (*ReplacedError) Unwrap() error { return rpc.ErrClone }

// yieldTo ends the only manager if all its workers have followed a second machine with its identity, which is at addr.
func (m *Manager) yieldTo(ctx context.Context, addr string) {
	g, err := Greet(ctx, m.client, addr, m.addr)
	followed := slices.ContainsFunc(m.dispatcher.Nodes(), func(id string) bool { return id != m.nodeID })
	if err != nil || g.NodeID != m.nodeID || g.Instance == m.instance || followed || len(m.Members()) > 1 {
		return
	}
	select {
	case m.replaced <- &ReplacedError{swarm.Peer{NodeID: m.nodeID, Addr: addr}}:
	default:
	}
}
