package selftest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/wellknown"
)

// peerCheckTime is the duration of the connectivity test, which all nodes run at the same time. It is also the timeout for connecting
// to a peer's port.
const peerCheckTime = 2500 * time.Millisecond

// checkPeers tests connectivity to all other nodes.
func (e *Examiner) checkPeers(ctx context.Context, n *node.Node) ([]doctor.Connection, error) {
	ctx, cancel := context.WithTimeout(ctx, peerCheckTime)
	defer cancel()
	var (
		conns              []doctor.Connection
		arrived, encrypted map[netip.Addr]overlay.Arrival
		group              errgroup.Group
		m                  = n.Record()
	)
	view := e.cfg.Dataplane.View()
	self := protocol.NodeByID(view.Nodes, m.NodeID)
	for _, p := range view.Nodes {
		if p.ID != m.NodeID {
			conns = append(conns, doctor.Connection{
				Peer: p.ID, Addr: p.DataAddr, Hostname: p.Hostname,
				Inside: wellknown.IsInside(view.Encryption.GossipAddr(self, p)), BothOutbound: self.BothOutbound(p),
			})
		}
	}
	group.Go(func() (err error) {
		arrived, err = e.cfg.Overlay.Reach(ctx)
		return err
	})
	group.Go(func() (err error) {
		encrypted, err = e.cfg.Overlay.ReachEncrypted(ctx)
		return err
	})
	for i := range conns {
		group.Go(func() error {
			e.try(ctx, n, &conns[i])
			return nil
		})
	}
	err := group.Wait()
	for i := range conns {
		a, plain := arrived[conns[i].Addr]
		conns[i].Arrived, conns[i].Sealed = a, !plain && err == nil && conns[i].Addr.IsValid()
		if a, sent := encrypted[conns[i].Addr]; sent {
			conns[i].Encrypted = &a
		}
	}
	return conns, err
}

// try connects to the ports of one peer.
func (e *Examiner) try(ctx context.Context, n *node.Node, w *doctor.Connection) {
	gossip := netip.AddrPortFrom(w.Addr, n.Ports().Gossip)
	if w.Inside {
		gossip = netip.AddrPortFrom(wellknown.InsideAddr(w.Peer), gossip.Port())
	}
	var group errgroup.Group
	group.Go(func() error {
		w.GossipTCP = errorText(dial(ctx, gossip.String()))
		return nil
	})
	group.Go(func() error {
		w.GossipUDP = errorText(n.Liveness.Ping(ctx, w.Peer, gossip))
		return nil
	})
	for _, p := range n.Record().Managers {
		if p.NodeID == w.Peer {
			w.Control = errorText(dial(ctx, p.Addr))
		}
	}
	_ = group.Wait() // the errors are in w
}

func dial(ctx context.Context, addr string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("%s does not respond: %w", addr, err)
	}
	return conn.Close()
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
