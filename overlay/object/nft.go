package object

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"

	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/nft/firewall"
)

// Objects that are nftables rules, and the type of their values.
type (
	Masquerade  struct{}                         // nft.Masquerade
	Metadata    struct{ V6 bool }                // nft.Metadata
	Untracked   struct{}                         // netip.AddrPort: this node's end of the tunnel
	InsideRules struct{}                         // nft.Inside
	Sender      struct{}                         // nft.Sender
	Accept      struct{ V6 bool }                // firewall.Accepting
	Open        struct{}                         // firewall.Open
	Opening     struct{ Place firewall.Opening } // firewall.Passes
	NodePorts   struct{}                         // firewall.NodePorts
	OpenFor     struct{ Addr netip.Addr }        // Present
	Admit       struct{ V6 bool }                // Present
	Output      struct{ V6 bool }                // Present
	Redirect    struct{ V6 bool }                // Present
	UserMarks   struct{}                         // Present
	UserCall    struct{ Input firewall.Opening } // bool: no rule accepts packets before it
	// Edge and the following exist only with DriverBridge.
	Edge    struct{}                       // bridge.Edge
	Source  struct{ Source bridge.Source } // Present: the container may send from this address
	Isolate struct{ Addr netip.Addr }      // Present: the container with this address has no external access
	Arrive  struct{}                       // int: index of the tunnel device
	Node    struct{ Addr netip.Addr }      // uint32: the peer's mark
	Up      struct{ Mark uint32 }          // Present: the peer with this mark is up
)

func (Masquerade) rank() rank { return rankMasquerade }
func (Masquerade) put(_ *Kernel, v any) error {
	return nft.PutMasquerade(v.(nft.Masquerade))
}
func (Masquerade) remove(*Kernel, any) error     { return nft.DeleteMasquerade() }
func (Masquerade) describe() (kind, name string) { return "masquerade", "masquerading rules" }

func (Metadata) rank() rank                   { return rankMetadata }
func (o Metadata) put(_ *Kernel, v any) error { return nft.PutMetadata(o.V6, v.(nft.Metadata)) }
func (o Metadata) remove(*Kernel, any) error  { return nft.DeleteMetadata(o.V6) }
func (Metadata) describe() (kind, name string) {
	return "rules", "rules that restrict metadata services"
}

func (Untracked) rank() rank                 { return rankUntracked }
func (Untracked) put(_ *Kernel, v any) error { return nft.PutTunnel(v.(netip.AddrPort)) }
func (Untracked) remove(*Kernel, any) error  { return nft.DeleteTunnel() }
func (Untracked) describe() (kind, name string) {
	return "untracked", "rules that keep the tunnel out of connection tracking"
}

func (InsideRules) rank() rank                 { return rankEdge }
func (InsideRules) put(_ *Kernel, v any) error { return nft.PutInside(v.(nft.Inside)) }
func (InsideRules) remove(*Kernel, any) error  { return nft.DeleteInside() }
func (InsideRules) describe() (kind, name string) {
	return "rules", "rules for this node's address inside WireGuard"
}

func (Sender) rank() rank                 { return rankUntracked }
func (Sender) put(_ *Kernel, v any) error { return nft.PutSender(v.(nft.Sender)) }
func (Sender) remove(*Kernel, any) error  { return nft.DeleteSender() }
func (Sender) describe() (kind, name string) {
	return "rules", "rules that set the source address of packets to other nodes"
}

func (Accept) rank() rank { return rankAccept }
func (o Accept) put(_ *Kernel, v any) error {
	return firewall.PutAccept(o.V6, v.(firewall.Accepting))
}
func (o Accept) remove(*Kernel, any) error   { return firewall.DeleteAccept(o.V6) }
func (Accept) describe() (kind, name string) { return "accept", "rules in DOCKER-USER" }

func (Open) rank() rank                    { return rankOpen }
func (Open) put(_ *Kernel, v any) error    { return firewall.PutOpen(v.(firewall.Open)) }
func (Open) remove(*Kernel, any) error     { return firewall.DeleteOpen() }
func (Open) describe() (kind, name string) { return "accept", "marks for the host's firewall" }

func (Opening) rank() rank { return rankOpening }
func (o Opening) put(_ *Kernel, v any) error {
	return firewall.PutOpening(o.Place, v.(firewall.Passes))
}
func (o Opening) remove(*Kernel, any) error { return firewall.DeleteOpening(o.Place) }
func (o Opening) describe() (kind, name string) {
	return "accept", "rules in the host's firewall, " + o.Place.String()
}

func (NodePorts) rank() rank { return rankNodePorts }
func (NodePorts) put(_ *Kernel, v any) error {
	return firewall.PutNodePorts(v.(firewall.NodePorts))
}
func (NodePorts) remove(*Kernel, any) error { return firewall.DeleteNodePorts() }
func (NodePorts) describe() (kind, name string) {
	return "accept", "ports that the host's firewall opens for other nodes"
}

func (OpenFor) rank() rank                  { return rankOpenFor }
func (o OpenFor) put(*Kernel, any) error    { return firewall.PutNode(o.Addr) }
func (o OpenFor) remove(*Kernel, any) error { return firewall.DeleteNode(o.Addr) }
func (o OpenFor) describe() (kind, name string) {
	return "accept", "opening of the host's firewall for " + o.Addr.String()
}

func (Admit) rank() rank                  { return rankAdmit }
func (o Admit) put(*Kernel, any) error    { return firewall.PutAdmit(o.V6) }
func (o Admit) remove(*Kernel, any) error { return firewall.DeleteAdmit(o.V6) }
func (Admit) describe() (kind, name string) {
	return "admit", "rule for published ports at the end of the input hook"
}

func (Redirect) rank() rank                  { return rankAdmit }
func (o Redirect) put(*Kernel, any) error    { return firewall.PutRedirect(o.V6) }
func (o Redirect) remove(*Kernel, any) error { return firewall.DeleteRedirect(o.V6) }
func (Redirect) describe() (kind, name string) {
	return "admit", "rules for connections that the host redirects to published ports"
}

func (UserMarks) rank() rank                    { return rankOpen }
func (UserMarks) put(*Kernel, any) error        { return firewall.PutUserMarks() }
func (UserMarks) remove(*Kernel, any) error     { return firewall.DeleteUserMarks() }
func (UserMarks) describe() (kind, name string) { return "admit", "marks for DOCKER-USER" }

func (UserCall) rank() rank                  { return rankUserCall }
func (o UserCall) put(*Kernel, any) error    { return firewall.PutCall(o.Input) }
func (o UserCall) remove(*Kernel, any) error { return firewall.DeleteCall(o.Input) }
func (o UserCall) describe() (kind, name string) {
	return "admit", "rule that calls DOCKER-USER in " + o.Input.String()
}

func (Output) rank() rank                  { return rankOutput }
func (o Output) put(*Kernel, any) error    { return nft.PutOutput(o.V6) }
func (o Output) remove(*Kernel, any) error { return nft.DeleteOutput(o.V6) }
func (Output) describe() (kind, name string) {
	return "rules", "rules that apply the host's IPsec policies to responses"
}

func (Edge) rank() rank { return rankEdge }

// put adds what the replaced rules have counted to k.dropped.
func (Edge) put(k *Kernel, v any) error {
	_, counted, _, err := bridge.EdgeOf()
	if err != nil {
		return err
	}
	if err := bridge.PutEdge(v.(bridge.Edge)); err != nil {
		return err
	}
	for reason, n := range counted {
		k.dropped[reason] += n
	}
	return nil
}
func (Edge) remove(*Kernel, any) error     { return bridge.DeleteEdge() }
func (Edge) describe() (kind, name string) { return "rules", "isolation rules" }

func (Source) rank() rank                  { return rankSource }
func (o Source) put(*Kernel, any) error    { return bridge.PutSource(o.Source) }
func (o Source) remove(*Kernel, any) error { return bridge.DeleteSource(o.Source) }
func (o Source) describe() (kind, name string) {
	return "interface", fmt.Sprintf("address %s of interface %s", o.Source.Addr, o.Source.Device)
}

func (Isolate) rank() rank                  { return rankIsolated }
func (o Isolate) put(*Kernel, any) error    { return bridge.PutIsolated(o.Addr) }
func (o Isolate) remove(*Kernel, any) error { return bridge.DeleteIsolated(o.Addr) }
func (o Isolate) describe() (kind, name string) {
	return "rules", "isolation of the container at " + o.Addr.String()
}

func (Node) rank() rank                      { return rankNode }
func (o Node) put(_ *Kernel, v any) error    { return bridge.PutEdgePeer(o.edgePeer(v)) }
func (o Node) remove(_ *Kernel, v any) error { return bridge.DeleteEdgePeer(o.edgePeer(v)) }
func (o Node) describe() (kind, name string) { return "peer", "peer " + o.Addr.String() }
func (o Node) edgePeer(mark any) bridge.EdgePeer {
	return bridge.EdgePeer{Addr: o.Addr, Mark: mark.(uint32)}
}

func (Up) rank() rank                  { return rankNode }
func (o Up) put(*Kernel, any) error    { return bridge.PutUp(o.Mark) }
func (o Up) remove(*Kernel, any) error { return bridge.DeleteUp(o.Mark) }
func (o Up) describe() (kind, name string) {
	return "peer", fmt.Sprintf("peer with mark %#x", o.Mark)
}

// readRules reads the rules of all drivers, and what the host's firewall drops. Dumping them takes most of the time of a reading, so it does
// that only if they have changed since the last one.
func (k *Kernel) readRules(current Set) error {
	generation, unknown := firewall.Generation()
	if unknown == nil && k.rules != nil && k.generation == generation {
		maps.Copy(current, k.rules)
		return nil
	}
	k.rules = nil
	read := Set{}
	err := errors.Join(
		k.readMasquerade(read), readMetadata(read), k.readSender(read), k.readAccept(read), k.readOpenings(read), readNodePorts(read),
		readTransit(read), readInside(read))
	if err != nil {
		return err
	}
	if unknown == nil {
		k.rules, k.generation = read, generation
	}
	maps.Copy(current, read)
	return nil
}

func (k *Kernel) readMasquerade(current Set) error {
	way, err := nft.MasqueradeOf()
	if err != nil {
		return err
	}
	if way.Subnets != "" {
		current[Masquerade{}] = way
	}
	tunnel, err := nft.Tunnel()
	if tunnel.IsValid() {
		current[Untracked{}] = tunnel
	}
	return err
}

func readMetadata(current Set) error {
	for _, v6 := range []bool{false, true} {
		m, there, err := nft.ReadMetadata(v6)
		if err != nil {
			return err
		}
		if there {
			current[Metadata{v6}] = m
		}
	}
	return nil
}

func readInside(current Set) error {
	inside, there, err := nft.InsideOf()
	if there {
		current[InsideRules{}] = inside
	}
	return err
}

func (k *Kernel) readSender(current Set) error {
	sender, there, err := nft.SenderOf()
	if there {
		current[Sender{}] = sender
	}
	return err
}

func (k *Kernel) readAccept(current Set) error {
	for _, v6 := range []bool{false, true} {
		a, err := firewall.AcceptingOf(v6)
		if err != nil {
			return err
		}
		if a != firewall.AcceptsNothing {
			current[Accept{v6}] = a
		}
		admits, err := firewall.Admits(v6)
		if err != nil {
			return err
		}
		if admits {
			current[Admit{v6}] = Present{}
		}
		redirects, err := firewall.Redirects(v6)
		if err != nil {
			return err
		}
		if redirects {
			current[Redirect{v6}] = Present{}
		}
		outputs, err := nft.Outputs(v6)
		if err != nil {
			return err
		}
		if outputs {
			current[Output{v6}] = Present{}
		}
	}
	return nil
}

// readOpenings reads our rules in the host's firewall, and remembers which of its chains need some.
func (k *Kernel) readOpenings(current Set) error {
	found, err := k.ReadFirewall()
	if err != nil {
		return err
	}
	for place, passes := range found.Held {
		current[Opening{place}] = passes
	}
	for input, first := range found.Calling {
		current[UserCall{input}] = first
	}
	marks, marksErr := firewall.MarksForUser()
	if marks {
		current[UserMarks{}] = Present{}
	}
	open, there, err := firewall.OpenOf()
	if there {
		current[Open{}] = open
	}
	return errors.Join(marksErr, err)
}

// readEdge reads the rules of DriverBridge.
func (k *Kernel) readEdge(current Set) error {
	e, _, there, err := bridge.EdgeOf()
	if err != nil {
		return err
	}
	if there {
		current[Edge{}] = e
	}
	sources, serr := bridge.Sources()
	for s := range sources {
		current[Source{s}] = Present{}
	}
	isolated, ierr := bridge.Isolated()
	for _, a := range isolated {
		current[Isolate{a}] = Present{}
	}
	peers, perr := bridge.EdgePeers()
	for p := range peers {
		current[Node{p.Addr}] = p.Mark
	}
	up, uerr := bridge.Up()
	for _, mark := range up {
		current[Up{mark}] = Present{}
	}
	return errors.Join(serr, ierr, perr, uerr, k.readArrive(current))
}

func readNodePorts(current Set) error {
	ports, nodes, there, err := firewall.NodesOf()
	if there {
		current[NodePorts{}] = ports
	}
	for _, a := range nodes {
		current[OpenFor{a}] = Present{}
	}
	return err
}
