package doctor

import (
	"encoding/json"
	"fmt"
	"net/netip"

	"github.com/meshd/meshd/overlay"
)

// FaultKind says what happens to the packets between two nodes.
type FaultKind string

// Kinds of faults.
const (
	FaultSilent   FaultKind = "silent"   // no packet reaches the receiving machine
	FaultFiltered FaultKind = "filtered" // packets reach it, and it drops them
	FaultSource   FaultKind = "source"   // they arrive from another address
	FaultMTU      FaultKind = "mtu"      // the largest ones are lost
	FaultOffload  FaultKind = "offload"  // TCP is lost or damaged
	FaultLoss     FaultKind = "loss"     // many packets are lost, in one direction or in both
	FaultRouters  FaultKind = "routers"  // both nodes are outbound-only, and their routers let no handshake through
)

// LinkFault describes a fault of the path between the node that has found it and a peer. The zero value means that there is none.
type LinkFault struct {
	Kind FaultKind
	// Outgoing says that the packets to the peer are affected. Otherwise those from the peer are.
	Outgoing, Encrypted bool `json:",omitempty"`
	// Port is the UDP port of the path.
	Port uint16 `json:",omitempty"`
	// Size is that of the lost packets with FaultMTU. Usable is the largest size that passes, or zero if it is unknown.
	Size, Usable int `json:",omitempty"`
	// Percent is the share of lost probes with FaultLoss.
	Percent int `json:",omitempty"`
	// Sender is the address of the sending node, and Source the one that its packets have with FaultSource.
	Sender, Source netip.Addr `json:",omitzero"`
}

// ArrivalFault evaluates what has arrived from the node with the address sender.
func ArrivalFault(a overlay.Arrival, sender netip.Addr) LinkFault {
	switch {
	case a.LosesTCP:
		return LinkFault{Kind: FaultOffload}
	case a.Full:
		return LinkFault{}
	case a.Small:
		return LinkFault{Kind: FaultMTU, Size: a.Size}
	case !a.Source.IsValid():
		return LinkFault{Kind: FaultSilent}
	case a.Source != sender.WithZone(""):
		return LinkFault{Kind: FaultSource, Sender: sender.WithZone(""), Source: a.Source.WithZone("")}
	}
	return LinkFault{Kind: FaultFiltered}
}

// Encode returns the fault as the text of a node's condition.
func (f LinkFault) Encode() string {
	text, _ := json.Marshal(f) // plain values
	return string(text)
}

// DecodeLinkFault reverses Encode. It returns the zero value for other texts.
func DecodeLinkFault(text string) (f LinkFault) {
	if json.Unmarshal([]byte(text), &f) != nil {
		return LinkFault{}
	}
	f.Sender, f.Source = f.Sender.WithZone(""), f.Source.WithZone("") // a zone may be any text
	return f
}

// Finding explains the fault. node and peer are the names of the two ends.
func (f LinkFault) Finding(node, peer string) Finding {
	from, to := peer, node
	if f.Outgoing {
		from, to = node, peer
	}
	check, says, advice := f.explain(from, to)
	if f.Kind == FaultLoss || f.Kind == FaultRouters {
		return Fail(check, advice, "%s <-> %s: %s", node, peer, says)
	}
	return Fail(check, advice, "%s -> %s: %s", from, to, says)
}

func (f LinkFault) explain(from, to string) (check, says, advice string) {
	switch f.Kind {
	case FaultOffload:
		return "offload", "TCP in the tunnel is lost or has a wrong checksum, although other packets arrive",
			fmt.Sprintf("on %s, and then on the other nodes, run at each boot: "+
				"ethtool -K INTERFACE tx-checksum-ip-generic off; VMware's network cards need that", from)
	case FaultMTU:
		return "MTU", f.explainMTU(), "set the MTU of all nodes' interfaces to what the network between them supports"
	case FaultRouters:
		return CheckEncryption, "both are behind routers that let no call in, so neither sends connections to the other's tasks",
			"let one of the routers forward the ports of meshd to its node, or keep services that call each other at one of the two sites"
	case FaultLoss:
		return "loss", fmt.Sprintf("about %d %% of the probes get no response", f.Percent),
			"look for an overloaded or faulty link between them: ip -s link on both machines shows errors and drops"
	case FaultSource:
		const foreign = "tunnel packets come from %s instead of %s, and are dropped as those of an unknown sender"
		return "overlay", fmt.Sprintf(foreign, f.Source, f.Sender),
			fmt.Sprintf("NAT on the way or a route on %s changes the source: exempt packets between nodes from NAT, "+
				"or let %[1]s join with --data-path-addr %s", from, f.Source)
	case FaultFiltered:
		return "overlay", "tunnel packets reach the machine, but are dropped there",
			fmt.Sprintf("open UDP port %d in the firewall of %s. If no rule is the cause, see its rp_filter and meshctl net check", f.Port, to)
	default:
		return f.explainSilence()
	}
}

func (f LinkFault) explainSilence() (check, says, advice string) {
	if f.Encrypted {
		const where = "in the firewalls of both machines and of the network, and forward it if there is NAT"
		return CheckEncryption, fmt.Sprintf("no packet arrives through WireGuard at UDP port %d", f.Port),
			fmt.Sprintf("open UDP port %d %s. The other of WireGuard's two ports needs the same", f.Port, where)
	}
	return "overlay", fmt.Sprintf("no tunnel packet arrives at UDP port %d", f.Port),
		fmt.Sprintf("open UDP port %d between the two nodes, in their firewalls and that of the network, but never to the internet. "+
			"Nodes that encrypt do not need it: they do so outside of trusted subnets", f.Port)
}

func (f LinkFault) explainMTU() string {
	says := overlay.Arrival{Small: true, Size: f.Size}.String()
	if f.Encrypted {
		says = "through WireGuard, " + says
	}
	if f.Usable > 0 {
		says += fmt.Sprintf("; the path between the machines carries %d bytes", f.Usable)
	}
	return says
}
