package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meshd/meshd/overlay"
)

// CompareConnections evaluates the connections between all nodes that sent a report.
func CompareConnections(reports []Report, tunnelPort, gossipPort uint16) []Finding {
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
	connections, sessions := 0, true
	for _, r := range reports {
		connections += r.Open
		if r.Shut > 0 {
			out = append(out, Fail("ways", "fix the others first", "%s: %d more connections to other nodes fail", r.Name(), r.Shut))
		}
		for _, w := range r.Ways {
			peer, known := byID[w.Peer]
			if !known {
				continue // its own report has the reason
			}
			connections, sessions = connections+1, sessions && !w.lacksSession()
			back, listed := ways[[2]string{w.Peer, r.Node}]
			if !listed && peer.Open > 0 { // Trim has removed it, since it works
				back.Encrypted = &overlay.Arrival{Small: true, Full: true}
			}
			out = append(out, pair{r.Name(), peer.Name(), w, back, tunnelPort, gossipPort}.findings()...)
		}
	}
	if len(out) == 0 && connections > 0 && sessions { // otherwise the nodes' own findings have the cause
		out = append(out, Pass("ways", "all %d connections between nodes work: control, gossip, overlay", connections))
	}
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(a.Check, b.Check) })
	return out
}

// WorkerConnections evaluates the connections that a worker opened to the ports of other nodes.
func WorkerConnections(r Report) (out []Finding) {
	for _, w := range r.Ways[:min(len(r.Ways), maxFailing)] {
		out = append(out, pair{node: r.Name(), peer: cmp.Or(w.Hostname, w.Peer), own: w, gossipPort: r.GossipPort}.ports()...)
	}
	return append(out, Finding{
		Check: "cluster", Level: Skipped, Advice: "run the command on a manager",
		Says: "this node is not a manager: it cannot examine other nodes",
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
	if p.own.BothOutbound && p.own.lacksSession() && p.node <= p.peer {
		return []Finding{LinkFault{Kind: FaultRouters}.Finding(p.node, p.peer)}
	}
	out := p.ports()
	if !p.own.Sealed && !unreached(p.back, p.own) { // or the peer's findings have the cause
		out = append(out, p.tunnel()...)
	}
	return append(out, p.wireGuard()...)
}

// unreached reports whether there is no sign that any packet of a node reaches a peer's address. own is the node's result, and back the
// peer's.
func unreached(own, back Connection) bool {
	arrived := back.Arrived.Small || back.Arrived.Full || back.Arrived.Source.IsValid() || back.Sealed && back.Encrypted != nil
	return own.GossipTCP != "" && own.GossipUDP != "" && !arrived
}

// samePorts is another possible reason why a node does not answer.
const samePorts = ", and start meshd with the same --gossip-port and --beside-swarm on all nodes"

// ports evaluates the node's connections to the peer's ports.
func (p pair) ports() (out []Finding) {
	add := func(check, advice, says string, args ...any) {
		out = append(out, Fail(check, advice, "%s -> %s: "+says, append([]any{p.node, p.peer}, args...)...))
	}
	if p.own.Control != "" {
		add("control", "check that meshd runs on "+p.peer+" and that this is its address (--advertise-addr); if so, open the TCP port for all nodes", "%s", p.own.Control)
	}
	if p.own.Inside && p.own.lacksSession() {
		return out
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
	fault := ArrivalFault(p.own.Arrived, p.own.Addr)
	if fault.Kind == "" {
		return nil
	}
	fault.Port = p.tunnelPort
	f := fault.Finding(p.node, p.peer)
	if fault.Kind == FaultSilent {
		f.Advice = "other ports of that address respond: " + f.Advice
	}
	return []Finding{f}
}

// wireGuard evaluates the peer's encrypted packets, if it sent any.
func (p pair) wireGuard() []Finding {
	switch a := p.own.Encrypted; {
	case a == nil || p.back.Encrypted == nil || a.Full:
		return nil
	case a.Small:
		return []Finding{LinkFault{Kind: FaultMTU, Encrypted: true, Size: a.Size}.Finding(p.node, p.peer)}
	}
	const advice = "its handshake passed less than three minutes ago: look for what has changed since, in firewalls or NAT for WireGuard's " +
		"UDP ports, and see meshctl net check"
	const silent = "%s -> %s: there is a WireGuard session, but no packet arrives through it"
	return []Finding{Fail(CheckEncryption, advice, silent, p.peer, p.node)}
}
