package gossip

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/tick"
)

// spread broadcasts membership updates immediately, until ctx ends. Memberlist would hold them until its next tick, but it
// piggybacks queued updates on every ping. So spread pings random nodes until the queue is empty (transport.onUpdatesSent). The receivers
// forward the updates in the same way.
func (g *Gossip) spread(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.updates:
		}
		if list := g.memberlist(); list != nil {
			pingSome(list, g.cfg.NodeID)
		}
		tick.Sleep(ctx, spreadPause)
	}
}

func pingSome(list *roster, self string) {
	var pings errgroup.Group
	for _, n := range randomPeers(list, self) {
		pings.Go(func() error {
			_, _ = list.Ping(n.Name, &net.UDPAddr{IP: n.Addr, Port: int(n.Port)}) // only the piggybacked updates matter, not the reply
			return nil
		})
	}
	_ = pings.Wait()
}

// reportMissedProbe notifies some random nodes that a member missed a probe.
func (g *Gossip) reportMissedProbe(id string) {
	list := g.memberlist()
	if list == nil {
		return
	}
	for _, n := range randomPeers(list, g.cfg.NodeID, id) {
		_ = list.SendBestEffort(n, []byte(id)) // other nodes send the same report
	}
}

// randomPeers returns up to gossipNodes random live members, excluding those named in without.
func randomPeers(list *roster, without ...string) []*memberlist.Node {
	nodes := slices.DeleteFunc(list.Members(), func(n *memberlist.Node) bool { return slices.Contains(without, n.Name) })
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[:min(len(nodes), gossipNodes)]
}
