package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meshd/meshd/overlay"
)

// Judge evaluates the connections between all nodes that sent a report.
func Judge(reports []Report, tunnelPort, gossipPort uint16) []Finding {
	byID, ways := map[string]Report{}, map[[2]string]Connection{}
	for _, r := range reports {
		if r.Error == "" {
			byID[r.Node] = r
		}
		for _, w := range r.Ways {
			ways[[2]string{r.Node, w.Peer}] = w
		}
	}
	var out []Finding
	connections := 0
	for _, r := range reports {
		connections += r.Open
		if r.Shut > 0 {
			out = append(out, problem("ways", "fix the others first", "%s: %d more connections to other nodes fail", r.Name(), r.Shut))
		}
		for _, w := range r.Ways {
			peer, known := byID[w.Peer]
			if !known {
				continue // its own report has the reason
			}
			connections++
			back, listed := ways[[2]string{w.Peer, r.Node}]
			if !listed && peer.RealPath && peer.Open > 0 { // Trim has removed it, since it works
				back.Encrypted = &overlay.Arrival{Small: true, Full: true}
			}
			out = append(out, pair{r.Name(), peer.Name(), w, back, tunnelPort, gossipPort}.findings()...)
		}
	}
	if len(out) == 0 && connections > 0 {
		out = append(out, passed("ways", "all %d connections between nodes work: control, gossip, overlay", connections))
	}
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(a.Check, b.Check) })
	return append(out, earlierVersions(reports)...)
}

// earlierVersions returns a finding that names the nodes whose tests can pass while containers' packets are dropped, or nil.
func earlierVersions(reports []Report) []Finding {
	var names []string
	for _, r := range reports {
		if r.Error == "" && !r.RealPath {
			names = append(names, r.Name())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Finding{{
		Check: "overlay", Level: Unseen, Advice: "upgrade them: meshctl node upgrade",
		Says: "the source address of tunnel packets and the path through WireGuard were not tested on nodes with an earlier meshd: " + some(names),
	}}
}

// JudgeWorker evaluates the connections that a worker opened. Other nodes send it no packets, since only a manager can ask them to.
func JudgeWorker(r Report) (out []Finding) {
	for _, w := range r.Ways[:min(len(r.Ways), maxFailing)] {
		out = append(out, pair{node: r.Name(), peer: cmp.Or(w.Hostname, w.Peer), own: w, gossipPort: r.GossipPort}.ports()...)
	}
	return append(out, Finding{
		Check: "cluster", Level: Unseen, Advice: "run the command on a manager",
		Says: "this node is not a manager: it cannot test the tunnel, which needs both ends, or examine other nodes",
	})
}

// pair contains what two nodes found out about each other.
type pair struct {
	node, peer string
	// own is the node's result and back the peer's, which is zero if there is none.
	own, back              Connection
	tunnelPort, gossipPort uint16
}

// findings evaluates own: which ports of the peer the node reached, and which packets arrived from the peer.
func (p pair) findings() []Finding {
	out := p.ports()
	if !unreached(p.back, p.own) { // or the peer's findings have the cause
		out = append(out, p.tunnel()...)
	}
	return append(out, p.wireGuard()...)
}

// unreached reports whether there is no sign that any packet of a node reaches a peer's address. own is the node's result, and back the
// peer's.
func unreached(own, back Connection) bool {
	return own.GossipTCP != "" && own.GossipUDP != "" && !back.Arrived.Small && !back.Arrived.Full && !back.Arrived.Source.IsValid()
}

// samePorts is another possible reason why a node does not answer.
const samePorts = ", and start meshd with the same --gossip-port and --beside-swarm on all nodes"

// ports evaluates the node's connections to the peer's ports.
func (p pair) ports() (out []Finding) {
	add := func(check, advice, says string, args ...any) {
		out = append(out, problem(check, advice, "%s -> %s: "+says, append([]any{p.node, p.peer}, args...)...))
	}
	if p.own.Control != "" {
		add("control", "check that meshd runs on "+p.peer+" and that this is its address (--advertise-addr); if so, open the TCP port for all nodes", "%s", p.own.Control)
	}
	if unreached(p.own, p.back) {
		add("address", fmt.Sprintf("check that %s runs and has this address (--advertise-addr, --data-path-addr), and that routes or NAT deliver packets there; "+
			"if so, something on the way drops all ports of meshd", p.peer), "no port responds at %s; TCP: %s", p.own.Addr, p.own.GossipTCP)
		return out
	}
	if p.own.GossipTCP != "" {
		add("gossip", fmt.Sprintf("open TCP port %d between them%s", p.gossipPort, samePorts), "TCP: %s", p.own.GossipTCP)
	}
	if p.own.GossipUDP != "" && !unreached(p.back, p.own) { // the answer goes to the node's advertised address
		add("gossip", fmt.Sprintf("check that %s advertises the right address, to which the response goes; if so, open UDP port %d between them%s", p.node, p.gossipPort, samePorts), "UDP: %s", p.own.GossipUDP)
	}
	return out
}

// tunnel evaluates the peer's tunnel packets.
func (p pair) tunnel() []Finding {
	switch a := p.own.Arrived; {
	case a.LosesTCP:
		advice := fmt.Sprintf("on %s, and then on the other nodes, run at each boot: "+
			"ethtool -K INTERFACE tx-checksum-ip-generic off; VMware's network cards need that", p.peer)
		return p.incoming("offload", advice, "TCP in the tunnel is lost or has a wrong checksum, although other packets arrive")
	case a.Full:
		return nil
	case a.Small:
		return p.incoming("MTU", sameMTU, "%v", a)
	case !a.Source.IsValid():
		return p.incoming("overlay", fmt.Sprintf("other ports of that address respond: open UDP port %d in the firewalls of both machines and of the network, and forward it if there is NAT", p.tunnelPort),
			"no tunnel packet arrives")
	case a.Source != p.own.Addr:
		return p.incoming("overlay", fmt.Sprintf("NAT on the way or a route on %s changes the source: exempt packets between nodes from NAT, or let %[1]s join with --data-path-addr %s", p.peer, a.Source),
			"tunnel packets come from %s instead of %s, and are dropped as those of an unknown sender", a.Source, p.own.Addr)
	}
	return p.incoming("overlay", fmt.Sprintf("open UDP port %d in the firewall of %s. If no rule is the cause, see its rp_filter and meshctl net check", p.tunnelPort, p.node),
		"tunnel packets reach the machine, but are dropped there")
}

// wireGuard evaluates the peer's encrypted packets, if it sent any.
func (p pair) wireGuard() []Finding {
	switch a := p.own.Encrypted; {
	case a == nil || p.back.Encrypted == nil || a.Full:
		return nil
	case a.Small:
		return p.incoming("MTU", sameMTU, "through WireGuard, %v", a)
	}
	return p.incoming("encryption", "its handshake passed less than three minutes ago: look for what has changed since, in firewalls or NAT for WireGuard's UDP ports, and see meshctl net check",
		"there is a WireGuard session, but no packet arrives through it")
}

const sameMTU = "set the MTU of all nodes' interfaces to what the network between them supports"

// incoming returns a problem of the packets from the peer to the node.
func (p pair) incoming(check, advice, says string, args ...any) []Finding {
	return []Finding{problem(check, advice, "%s -> %s: "+says, append([]any{p.peer, p.node}, args...)...)}
}
