package overlay

import (
	"cmp"
	"net/netip"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/object"
)

// Place says where an address is.
type Place string

// The places.
const (
	PlaceNowhere Place = "nowhere" // packets to the address are dropped
	PlaceHere    Place = "here"    // a container of this node
	PlaceNode    Place = "node"    // a container of another node
	PlaceSelf    Place = "self"    // the node itself: a gateway
)

// Path describes where this node's kernel sends packets to an address on a network.
type Path struct {
	Place Place
	// Network says that the data path knows the subnet of the address.
	Network bool

	// The following are set for a container of this node.

	// Device is the node's end of the container's interface, and Attachment what it belongs to.
	Device     string
	Attachment Attachment
	// Guarded says that the program or rules that check the container's packets are in place.
	Guarded bool
	// Isolated says that the address is on the mesh network and the container has no external access.
	Isolated bool
	// Exit says that the container has a gateway to the outside, and a route to it; see Exits.
	Exit bool

	// The following are set for a container of another node.

	// Node is the underlay address of the container's node.
	Node netip.Addr
	// Peer says that packets from Node are accepted.
	Peer bool
	// Way is the underlay's route to Node, or NoWay the reason why there is none.
	Way   link.Way
	NoWay string
	// Direct says that packets go to Node without encapsulation.
	Direct bool
	// Encrypted says that packets go to Node by WireGuard or not at all, and Sealed that there is a key for it.
	Encrypted, Sealed bool
	// Returns says that Node may send answers to this node's clients in this node's name.
	Returns bool

	// Tunnel says that the tunnel device is up.
	Tunnel bool
	// Overhead is what the tunnel or WireGuard adds to a packet, in bytes, or zero if Direct.
	Overhead int
	// MTU is the MTU of the containers' interfaces on this node, in bytes.
	MTU int
}

// Path reads from the kernel where packets to an address on a network go.
func (o *Overlay) Path(vni uint32, to netip.Addr) (Path, error) {
	paths, err := o.Paths()
	if err != nil {
		return Path{}, err
	}
	return paths(vni, to), nil
}

// Paths is like Path for several addresses. It reads all objects once, which takes long on a large node, and the returned function finds the paths
// in them.
func (o *Overlay) Paths() (func(vni uint32, to netip.Addr) Path, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.desired()
	host, err := o.host(s, true)
	if err != nil {
		return nil, err
	}
	current, err := o.kernel.read(&host)
	if err != nil {
		return nil, err
	}
	common := Path{Place: PlaceNowhere, Overhead: vxlanOverhead(s.Local), MTU: innerMTU(s, host, s.mesh()), Tunnel: host.tunnel != 0}
	peers := s.peersByAddr()
	return func(vni uint32, to netip.Addr) Path {
		p := common
		via, routed := routerOf(s.network(vni), current, to)
		if routed {
			to = via
		}
		p.Exit = hasEgress(current, to)
		if o.cfg.Driver == DriverBridge {
			p.readBridge(s, host, current, vni, to)
		} else {
			p.readEBPF(host, current, vni, to)
		}
		n, peer := s.network(vni), peers[p.Node]
		switch {
		case p.Place != PlaceNode:
		case n.bare(peer) || n.inside(peer):
			p.Encrypted, p.Sealed, p.Direct = true, host.deviceTo(peer) != 0, false
			p.Overhead, p.MTU = host.overhead(n, peer), innerMTU(s, host, n)
		case p.Returns && n.Mesh && o.takesPublished(p.Node):
			p.Direct, p.Overhead = true, 0
		}
		if routed && p.Direct { // longer packets travel in fragments
			p.Direct, p.Overhead = false, common.Overhead
		}
		if p.Place == PlaceNode {
			o.mu.Lock()
			defer o.mu.Unlock()
			p.findRoute(o.kernel, cmp.Or(peer.underlay(), p.Node))
		}
		return p
	}, nil
}

// takesPublished reports whether a node accepts direct frames of published ports.
func (o *Overlay) takesPublished(node netip.Addr) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	answer, err := o.kernel.probeAnswer(node)
	return err == nil && uint64(answer)&datapath.AnswerNoted != 0
}

// routeFinder is a kernel that can look up routes of the underlay.
type routeFinder interface {
	routeTo(to netip.Addr) (link.Way, error)
}

func (p *Path) findRoute(k kernel, to netip.Addr) {
	finder, ok := k.(routeFinder)
	if !ok {
		return
	}
	var err error
	p.Way, err = finder.routeTo(to)
	if err != nil {
		p.NoWay = err.Error()
	}
}

// readEBPF reads the path from the objects of DriverEBPF.
func (p *Path) readEBPF(host hostInfo, current object.Set, vni uint32, to netip.Addr) {
	for bits := range to.BitLen() + 1 {
		subnet := datapath.SubnetKeyOf(netip.PrefixFrom(to, bits))
		p.Network = p.Network || current[object.Subnet{Key: subnet}] == any(vni)
	}
	e, ok := current[object.Endpoint{Key: datapath.EndpointKey{VNI: vni, Addr: datapath.AddrOf(to)}}].(datapath.Endpoint)
	switch {
	case !ok:
	case e.Local():
		p.Place = PlaceHere
		p.setPort(host, int(e.Ifindex))
		_, p.Guarded = current[object.Hook{Hook: datapath.Hook{Program: datapath.Container, Ifindex: int(e.Ifindex)}}]
		iface, _ := current[object.Iface{Ifindex: e.Ifindex}].(datapath.Iface)
		p.Isolated = iface.IsInternal()
	case e.Node != datapath.Addr{}:
		p.Place, p.Node = PlaceNode, e.Node.Netip()
		_, p.Peer = current[object.Peer{Addr: e.Node}]
		_, p.Returns = current[object.Direct{Addr: e.Node}]
		if p.Returns && !e.Tunnelled() && !e.Encrypted() {
			p.Direct, p.Overhead = true, 0
		}
	default:
		p.Place = PlaceSelf
	}
}

// readBridge reads the path from the objects of DriverBridge.
func (p *Path) readBridge(s State, host hostInfo, current object.Set, vni uint32, to netip.Addr) {
	for _, n := range s.Networks {
		for _, subnet := range n.Subnets {
			_, known := current[object.Hop{Key: link.HopKey{Table: link.Table, To: subnet.Masked()}}]
			p.Network = p.Network || (known || n.Mesh) && n.VNI == vni && subnet.Contains(to)
		}
	}
	h, _ := current[object.HopTo(to)].(link.Hop)
	_, self := current[object.Gateway{Addr: to}]
	switch {
	case self:
		p.Place = PlaceSelf
	case h.Ifindex == 0:
	case h.Node.IsValid() || h.Sealed:
		p.Place, p.Node = PlaceNode, h.Node
		for _, e := range s.Endpoints {
			if e.Addr == to && e.VNI == vni {
				p.Node = e.Node
			}
		}
		inside := insideAddr(s.peersByAddr()[p.Node].ID)
		p.Peer = current[object.Node{Addr: tunnelAddr(p.Node)}] != nil || current[object.Node{Addr: inside}] != nil
	default:
		p.Place = PlaceHere
		p.setPort(host, h.Ifindex)
		mac, _ := parseMAC(p.Attachment.MAC)
		_, allowed := current[object.Source{Source: bridge.Source{Device: p.Device, MAC: mac, Addr: to}}]
		_, rules := current[object.Edge{}]
		p.Guarded = allowed && rules
		_, p.Isolated = current[object.Isolate{Addr: to}]
	}
}

func (p *Path) setPort(host hostInfo, ifindex int) {
	for _, port := range host.ports {
		if port.ifindex == ifindex {
			p.Attachment, p.Device = port.Attachment, link.HostName(port.ID)
		}
	}
}

// hasEgress reports whether the kernel has a route to the gateway of a container.
func hasEgress(current object.Set, container netip.Addr) bool {
	rules, _ := current[object.EgressTable{}].(object.EncodedEgress)
	mark := rules.Decode().Local[container]
	return mark == rule.MarkGateway || current[object.DefaultEgressRoute(mark, container.Is6())] != nil
}
