package manager

import (
	"context"
	"net/netip"
	"net/url"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

const (
	pathGreet = "/v1/greet"
	// PathClone is called by a clone while it is held back. The manager passes that on to the same path of the real node, with the
	// clone's address in the query parameter "at". The node then reports it as a condition.
	PathClone = "/v1/clone"
)

// CloneReport is the request for PathClone.
type CloneReport struct{ Left bool }

// Greeting is a manager's response to Greet.
type Greeting struct {
	NodeID, Instance string
	// Managers has the addresses at which it calls the managers.
	Managers []swarm.Peer
}

// Greet tells the manager at addr the caller's own address. It needs no leader.
func Greet(ctx context.Context, client *rpc.Client, addr, own string) (g Greeting, err error) {
	err = client.Call(ctx, addr, pathGreet, swarm.Peer{Addr: own}, &g)
	return g, err
}

// registerMachines adds the routes for machines that have moved or were cloned.
func (m *Manager) registerMachines() {
	m.server.Handle(pathGreet, rpc.Handler(func(ctx context.Context, from swarm.Peer) (Greeting, error) {
		if leader, _ := m.Leader(); leader == "" {
			m.Redirect(ctx, rpc.Peer(ctx).NodeID, from.Addr)
		}
		return Greeting{m.nodeID, m.instance, m.Peers()}, nil
	}), certs.RoleManager)

	const perSecond, burst = 1, 10
	limit := rpc.NewRateLimiter(perSecond, burst)
	m.server.Handle(PathClone, rpc.Handler(func(ctx context.Context, r CloneReport) (any, error) {
		node := rpc.Peer(ctx).NodeID
		if err := limit.Wait(ctx, node, 1); err != nil {
			return nil, err
		}
		if r.Left {
			return nil, m.reportClone(ctx, node, netip.Addr{})
		}
		return nil, m.reportClone(ctx, node, rpc.RemoteAddr(ctx))
	}), certs.RoleManager, certs.RoleWorker)
}

func (m *Manager) reportClone(ctx context.Context, node string, at netip.Addr) error {
	return tunnel.Get(ctx, m.hub, node, PathClone+"?at="+url.QueryEscape(at.String()), &struct{}{})
}
