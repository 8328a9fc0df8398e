package node

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// portRetry is how often a worker tries to open its control port while another program has it.
const portRetry = 5 * time.Second

// openBulk sets Bulk, and the port of a worker. usualPort is the control port of nodes that joined without --listen-addr.
func (n *Node) openBulk(usualPort uint16) {
	cfg := bulk.Config{
		NodeID: n.record.NodeID, Logger: n.log,
		Addrs: func(p protocol.Node) []string { return n.controlAddrs(p, usualPort) },
		Dial:  rpc.NewClient(n.Keeper).Over(rpc.TCPFrom(n.record.DataAddr)).DialBulk, // firewalls of nodes admit this source
	}
	if n.Manager != nil {
		cfg.Incoming, cfg.Tunnel = n.Manager.Bulk(), n.Manager.DialNode
	} else {
		n.port = rpc.NewServer(rpc.Config{Keeper: n.Keeper, Worker: true, Logger: n.log})
		cfg.Incoming, cfg.DialManager = n.port.Bulk(), n.Client.DialBulk
		cfg.Manager = func(ctx context.Context) string { return n.Agent.Manager(ctx) }
	}
	n.Bulk = bulk.New(cfg)
}

// controlAddrs returns where another node's control port may be. Workers do not report theirs, so it assumes the usual one or this node's.
func (n *Node) controlAddrs(p protocol.Node, usualPort uint16) []string {
	for _, m := range n.Record().Managers {
		if m.NodeID == p.ID {
			return []string{m.Addr}
		}
	}
	if !p.DataAddr.IsValid() {
		return nil
	}
	return slices.Compact([]string{netip.AddrPortFrom(p.DataAddr, usualPort).String(), netip.AddrPortFrom(p.DataAddr, n.cfg.Ports.Control).String()})
}

// servePort serves a worker's control port until ctx ends. A worker also works without it.
func (n *Node) servePort(ctx context.Context) error {
	defer n.port.Close()
	addr := n.Record().ListenAddr
	err := n.port.Listen(addr)
	if err != nil {
		n.log.Warn("cannot open the control port, transfers from this node go through a manager", "error", err)
	}
	for ; err != nil; err = n.port.Listen(addr) {
		if !tick.Wait(ctx, portRetry) {
			return nil
		}
	}
	return n.port.Serve(ctx)
}
