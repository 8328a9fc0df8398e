package doctor

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay"
)

// Connection is the result of testing the connection from one node to another.
type Connection struct {
	// Peer is the other node's ID, and Addr its address for tunnels.
	Peer string
	Addr netip.Addr
	// Control, GossipTCP and GossipUDP are the reasons why the peer's ports did not answer. They are empty if the ports
	// answered, or if the peer does not need them.
	Control, GossipTCP, GossipUDP string `json:",omitempty"`
	// Arrived describes the packets that came from the peer through the tunnel's port.
	Arrived overlay.Arrival
}

// Judge evaluates the connections between all nodes that sent a report.
func Judge(reports []Report, tunnelPort, gossipPort uint16) []Finding {
	names := map[string]string{}
	for _, r := range reports {
		if r.Error == "" {
			names[r.Node] = r.Name()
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
			from, known := names[w.Peer]
			if !known {
				continue // its own report has the reason
			}
			connections++
			out = append(out, connectionFindings(r.Name(), from, w, tunnelPort, gossipPort)...)
		}
	}
	if len(out) == 0 && connections > 0 {
		out = append(out, passed("ways", "all %d connections between nodes work: control, gossip, overlay", connections))
	}
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(a.Check, b.Check) })
	return out
}

// samePorts is another possible reason why a node does not answer.
const samePorts = ", and start meshd with the same --gossip-port and --beside-swarm on all nodes"

// connectionFindings evaluates which ports of peer the node reached, and which packets arrived from peer.
func connectionFindings(node, peer string, w Connection, tunnelPort, gossipPort uint16) (out []Finding) {
	add := func(check, advice, says string, args ...any) {
		out = append(out, problem(check, advice, "%s -> %s: "+says, append([]any{node, peer}, args...)...))
	}
	if w.Control != "" {
		add("control", "open this TCP port of "+peer+" for all nodes", "%s", w.Control)
	}
	if w.GossipTCP != "" {
		add("gossip", fmt.Sprintf("open TCP port %d between them%s", gossipPort, samePorts), "TCP: %s", w.GossipTCP)
	}
	if w.GossipUDP != "" {
		add("gossip", fmt.Sprintf("open UDP port %d between them%s", gossipPort, samePorts), "UDP: %s", w.GossipUDP)
	}
	// Arrived is about packets in the other direction.
	switch {
	case !w.Arrived.Small && !w.Arrived.Full:
		out = append(out, problem("overlay", fmt.Sprintf("open UDP port %d between them, in the firewalls of both machines and of the network", tunnelPort),
			"%s -> %s: no tunnel packet arrives", peer, node))
	case !w.Arrived.Full:
		out = append(out, problem("MTU", "set the MTU of all nodes' interfaces to what the network between them supports",
			"%s -> %s: %v", peer, node, w.Arrived))
	}
	return out
}

// MergeReports updates reports with connections that a later examination found working.
func MergeReports(reports, later []Report) {
	for i := range min(len(reports), len(later)) {
		now := make(map[string]Connection, len(later[i].Ways))
		for _, w := range later[i].Ways {
			now[w.Peer] = w
		}
		if later[i].Error == "" {
			reports[i].Shut = min(reports[i].Shut, later[i].Shut)
		}
		trimmed := later[i].Error == "" && later[i].Open > 0 && later[i].Shut == 0
		for j := range reports[i].Ways {
			have := &reports[i].Ways[j]
			w, seen := now[have.Peer]
			switch {
			case seen:
				have.merge(w)
			case trimmed: // the connection works, so the report left it out
				have.merge(Connection{Arrived: overlay.Arrival{Small: true, Full: true}})
			}
		}
	}
}

func (w *Connection) merge(now Connection) {
	w.Arrived.Small = w.Arrived.Small || now.Arrived.Small
	w.Arrived.Full = w.Arrived.Full || now.Arrived.Full
	w.Arrived.Size = cmp.Or(now.Arrived.Size, w.Arrived.Size)
	for why, then := range map[*string]string{&w.Control: now.Control, &w.GossipTCP: now.GossipTCP, &w.GossipUDP: now.GossipUDP} {
		if then == "" {
			*why = ""
		}
	}
}

func (w *Connection) open() bool {
	return w.Control == "" && w.GossipTCP == "" && w.GossipUDP == "" && w.Arrived.Full
}

// maxFailing is the number of failing connections that Trim keeps for each node.
const maxFailing = 100

// Trim removes working connections, and failing ones above maxFailing. A thousand nodes have a million connections to each other.
func (r *Report) Trim() {
	var kept []Connection
	for _, w := range r.Ways {
		switch {
		case w.open():
			r.Open++
		case len(kept) == maxFailing:
			r.Shut++
		default:
			kept = append(kept, w)
		}
	}
	r.Ways = kept
}

// Way is the former name of Connection.
//
// Deprecated: use Connection.
type Way = Connection
