package overlay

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
	masqueradeObject struct{}                         // nft.Masquerade
	untrackedObject  struct{}                         // netip.AddrPort: this node's end of the tunnel
	senderObject     struct{}                         // nft.Sender
	acceptObject     struct{ v6 bool }                // firewall.Accepting
	openObject       struct{}                         // firewall.Open
	openingObject    struct{ place firewall.Opening } // firewall.Passes
	admitObject      struct{ v6 bool }                // present
	outputObject     struct{ v6 bool }                // present
	// Only DriverBridge has the following.
	edgeObject    struct{}                       // bridge.Edge
	sourceObject  struct{ source bridge.Source } // present: the container may send from this address
	isolateObject struct{ addr netip.Addr }      // present: the container with this address has no external access
	arriveObject  struct{}                       // int: index of the tunnel device
	nodeObject    struct{ addr netip.Addr }      // uint32: the peer's mark
	upObject      struct{ mark uint32 }          // present: the peer with this mark is up
)

func (masqueradeObject) rank() rank { return rankMasquerade }
func (masqueradeObject) put(_ *linuxKernel, v any) error {
	return nft.PutMasquerade(v.(nft.Masquerade))
}
func (masqueradeObject) remove(*linuxKernel, any) error { return nft.DeleteMasquerade() }
func (masqueradeObject) describe() (kind, name string)  { return "masquerade", "masquerading rules" }

func (untrackedObject) rank() rank                      { return rankUntracked }
func (untrackedObject) put(_ *linuxKernel, v any) error { return nft.PutTunnel(v.(netip.AddrPort)) }
func (untrackedObject) remove(*linuxKernel, any) error  { return nft.DeleteTunnel() }
func (untrackedObject) describe() (kind, name string) {
	return "untracked", "rules that keep the tunnel out of connection tracking"
}

func (senderObject) rank() rank                      { return rankUntracked }
func (senderObject) put(_ *linuxKernel, v any) error { return nft.PutSender(v.(nft.Sender)) }
func (senderObject) remove(*linuxKernel, any) error  { return nft.DeleteSender() }
func (senderObject) describe() (kind, name string) {
	return "rules", "rules that set the source address of packets to other nodes"
}

func (acceptObject) rank() rank { return rankAccept }
func (o acceptObject) put(_ *linuxKernel, v any) error {
	return firewall.PutAccept(o.v6, v.(firewall.Accepting))
}
func (o acceptObject) remove(*linuxKernel, any) error { return firewall.DeleteAccept(o.v6) }
func (acceptObject) describe() (kind, name string)    { return "accept", "rules in DOCKER-USER" }

func (openObject) rank() rank                      { return rankOpen }
func (openObject) put(_ *linuxKernel, v any) error { return firewall.PutOpen(v.(firewall.Open)) }
func (openObject) remove(*linuxKernel, any) error  { return firewall.DeleteOpen() }
func (openObject) describe() (kind, name string)   { return "accept", "marks for the host's firewall" }

func (openingObject) rank() rank { return rankOpening }
func (o openingObject) put(_ *linuxKernel, v any) error {
	return firewall.PutOpening(o.place, v.(firewall.Passes))
}
func (o openingObject) remove(*linuxKernel, any) error { return firewall.DeleteOpening(o.place) }
func (o openingObject) describe() (kind, name string) {
	return "accept", "rules in the host's firewall, " + o.place.String()
}

func (admitObject) rank() rank                       { return rankAdmit }
func (o admitObject) put(*linuxKernel, any) error    { return firewall.PutAdmit(o.v6) }
func (o admitObject) remove(*linuxKernel, any) error { return firewall.DeleteAdmit(o.v6) }
func (admitObject) describe() (kind, name string) {
	return "admit", "rule for published ports at the end of the input hook"
}

func (outputObject) rank() rank                       { return rankOutput }
func (o outputObject) put(*linuxKernel, any) error    { return nft.PutOutput(o.v6) }
func (o outputObject) remove(*linuxKernel, any) error { return nft.DeleteOutput(o.v6) }
func (outputObject) describe() (kind, name string) {
	return "rules", "rules that apply the host's IPsec policies to responses"
}

func (edgeObject) rank() rank { return rankEdge }

// put adds what the replaced rules have counted to k.dropped.
func (edgeObject) put(k *linuxKernel, v any) error {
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
func (edgeObject) remove(*linuxKernel, any) error { return bridge.DeleteEdge() }
func (edgeObject) describe() (kind, name string)  { return "rules", "isolation rules" }

func (sourceObject) rank() rank                       { return rankSource }
func (o sourceObject) put(*linuxKernel, any) error    { return bridge.PutSource(o.source) }
func (o sourceObject) remove(*linuxKernel, any) error { return bridge.DeleteSource(o.source) }
func (o sourceObject) describe() (kind, name string) {
	return "interface", fmt.Sprintf("address %s of interface %s", o.source.Addr, o.source.Device)
}

func (isolateObject) rank() rank                       { return rankIsolated }
func (o isolateObject) put(*linuxKernel, any) error    { return bridge.PutIsolated(o.addr) }
func (o isolateObject) remove(*linuxKernel, any) error { return bridge.DeleteIsolated(o.addr) }
func (o isolateObject) describe() (kind, name string) {
	return "rules", "isolation of the container at " + o.addr.String()
}

func (arriveObject) rank() rank                      { return rankArrive }
func (arriveObject) put(_ *linuxKernel, v any) error { return bridge.PutArrive(v.(int)) }
func (arriveObject) remove(*linuxKernel, any) error  { return bridge.DeleteArrive() }
func (arriveObject) describe() (kind, name string) {
	return "rules", "rule that accepts frames from the tunnel"
}

func (nodeObject) rank() rank                           { return rankNode }
func (o nodeObject) put(_ *linuxKernel, v any) error    { return bridge.PutEdgePeer(o.edgePeer(v)) }
func (o nodeObject) remove(_ *linuxKernel, v any) error { return bridge.DeleteEdgePeer(o.edgePeer(v)) }
func (o nodeObject) describe() (kind, name string)      { return "peer", "peer " + o.addr.String() }
func (o nodeObject) edgePeer(mark any) bridge.EdgePeer {
	return bridge.EdgePeer{Addr: o.addr, Mark: mark.(uint32)}
}

func (upObject) rank() rank                       { return rankNode }
func (o upObject) put(*linuxKernel, any) error    { return bridge.PutUp(o.mark) }
func (o upObject) remove(*linuxKernel, any) error { return bridge.DeleteUp(o.mark) }
func (o upObject) describe() (kind, name string) {
	return "peer", fmt.Sprintf("peer with mark %#x", o.mark)
}

// readRules reads the rules of all drivers, and what the host's firewall drops. Dumping them takes most of the time of a reading, so it does
// that only if they have changed since the last one.
func (k *linuxKernel) readRules(current objects) error {
	generation, unknown := firewall.Generation()
	if unknown == nil && k.rules != nil && k.generation == generation {
		maps.Copy(current, k.rules)
		return nil
	}
	k.rules = nil
	read := objects{}
	if err := errors.Join(k.readMasquerade(read), k.readSender(read), k.readAccept(read), k.readOpenings(read), readNodePorts(read), readTransit(read)); err != nil {
		return err
	}
	if unknown == nil {
		k.rules, k.generation = read, generation
	}
	maps.Copy(current, read)
	return nil
}

func (k *linuxKernel) readMasquerade(current objects) error {
	way, err := nft.MasqueradeOf()
	if err != nil {
		return err
	}
	if way.Subnets != "" {
		current[masqueradeObject{}] = way
	}
	tunnel, err := nft.Tunnel()
	if tunnel.IsValid() {
		current[untrackedObject{}] = tunnel
	}
	return err
}

func (k *linuxKernel) readSender(current objects) error {
	sender, there, err := nft.SenderOf()
	if there {
		current[senderObject{}] = sender
	}
	return err
}

func (k *linuxKernel) readAccept(current objects) error {
	for _, v6 := range []bool{false, true} {
		a, err := firewall.AcceptingOf(v6)
		if err != nil {
			return err
		}
		if a != firewall.AcceptsNothing {
			current[acceptObject{v6}] = a
		}
		admits, err := firewall.Admits(v6)
		if err != nil {
			return err
		}
		if admits {
			current[admitObject{v6}] = present{}
		}
		outputs, err := nft.Outputs(v6)
		if err != nil {
			return err
		}
		if outputs {
			current[outputObject{v6}] = present{}
		}
	}
	return nil
}

// readOpenings reads our rules in the host's firewall, and remembers which of its chains need some.
func (k *linuxKernel) readOpenings(current objects) error {
	found, err := k.readFirewall()
	if err != nil {
		return err
	}
	for place, passes := range found.Held {
		current[openingObject{place}] = passes
	}
	open, there, err := firewall.OpenOf()
	if there {
		current[openObject{}] = open
	}
	return err
}

// readEdge reads the rules of DriverBridge.
func (k *linuxKernel) readEdge(current objects) error {
	e, _, there, err := bridge.EdgeOf()
	if err != nil {
		return err
	}
	if there {
		current[edgeObject{}] = e
	}
	sources, serr := bridge.Sources()
	for s := range sources {
		current[sourceObject{s}] = present{}
	}
	isolated, ierr := bridge.Isolated()
	for _, a := range isolated {
		current[isolateObject{a}] = present{}
	}
	peers, perr := bridge.EdgePeers()
	for p := range peers {
		current[nodeObject{p.Addr}] = p.Mark
	}
	up, uerr := bridge.Up()
	for _, mark := range up {
		current[upObject{mark}] = present{}
	}
	index, aerr := bridge.ArriveOf()
	if index != 0 {
		current[arriveObject{}] = index
	}
	return errors.Join(serr, ierr, perr, uerr, aerr)
}
