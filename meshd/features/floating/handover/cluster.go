package handover

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/label/egress"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/wellknown"
)

// cluster is what the managers have sent last.
type cluster struct {
	nodes    []protocol.Node
	networks []protocol.Network
}

var errNoView = errors.New("no manager has sent the cluster's state yet")

// SetCluster replaces the nodes and the networks, which the caller must not modify afterwards. It does not block.
func (c *Carrier) SetCluster(nodes []protocol.Node, networks []protocol.Network) {
	c.cluster.Store(&cluster{nodes, networks})
}

// tasks returns the nodes of the addresses on the ingress network.
func (c *cluster) tasks() (map[netip.Addr]string, error) {
	return c.tasksWith(func(protocol.Endpoint) bool { return true })
}

// senders is like tasks, for those whose label.Egress has the address a.
func (c *cluster) senders(a netip.Addr) (map[netip.Addr]string, error) {
	return c.tasksWith(func(e protocol.Endpoint) bool {
		origin, _ := egress.Parse(e.Egress) // an invalid label allows nothing
		return slices.Contains(origin.Addrs, a)
	})
}

func (c *cluster) tasksWith(match func(protocol.Endpoint) bool) (map[netip.Addr]string, error) {
	if c == nil {
		return nil, errNoView
	}
	out := map[netip.Addr]string{}
	for _, n := range c.networks {
		if !n.Ingress {
			continue
		}
		for _, e := range n.Endpoints {
			if !match(e) {
				continue
			}
			for _, a := range e.Addrs {
				out[a] = e.NodeID
			}
		}
	}
	return out, nil
}

// entry returns a node as the balancer of the node self knows it.
func (c *cluster) entry(self, id string) (ipvs.EntryNode, error) {
	if id == self {
		return ipvs.EntryNode{}, nil
	}
	if c == nil {
		return ipvs.EntryNode{}, errNoView
	}
	i := slices.IndexFunc(c.nodes, func(n protocol.Node) bool { return n.ID == id && n.DataAddr.IsValid() })
	if i < 0 {
		return ipvs.EntryNode{}, fmt.Errorf("unknown node %.64q", id)
	}
	out := ipvs.EntryNode{Addr: c.nodes[i].DataAddr.WithZone("")}
	peers, err := bridge.EdgePeers()
	for p := range peers {
		if p.Addr == out.Addr || p.Addr == wellknown.InsideAddr(id) {
			out.Mark = p.Mark
		}
	}
	return out, err
}

// localClients returns a function that recognizes the addresses of this node and of containers. Their connections do not come from the link.
func localClients(tasks map[netip.Addr]string) func(netip.Addr) bool {
	own := prefixes(net.InterfaceAddrs())
	return func(a netip.Addr) bool {
		return tasks[a] != "" || slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Addr() == a })
	}
}

// onLink returns an address at which neighbours reach this node on the link of a floating address, or zero if there is none. Floating
// addresses have no subnet of their own.
func onLink(a netip.Addr, at Place) netip.Addr {
	device, err := net.InterfaceByIndex(at.Device)
	if err != nil || at.Hook {
		return netip.Addr{}
	}
	for _, p := range prefixes(device.Addrs()) {
		if !p.IsSingleIP() && p.Addr().Is4() == a.Is4() && (p.Contains(a) || p.Addr().IsLinkLocalUnicast()) {
			return p.Addr()
		}
	}
	return netip.Addr{}
}

func prefixes(addrs []net.Addr, _ error) (out []netip.Prefix) {
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, p)
		}
	}
	return out
}
