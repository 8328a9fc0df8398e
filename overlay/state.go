package overlay

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/wireguard"
)

// State is the whole desired state of a node's overlay networks. It is a plain value, and setting the same state
// again changes nothing.
type State struct {
	// ID is this node's ID, as peers know it.
	ID string
	// Local is this node's underlay address, which peers know it by. See Peer.Addr.
	Local netip.Addr
	// VXLANPort is the UDP port of the cluster's tunnels, or 0 for Config.VXLANPort.
	VXLANPort uint16
	// WireGuardPort is the first of this node's two UDP ports for encrypted packets, or 0 for Config.WireGuardPort.
	WireGuardPort uint16
	// GossipPort is the port that peers may call at this node's address inside WireGuard, besides the tunnel's.
	GossipPort uint16 `json:",omitempty"`
	// ResolverPort is where the node answers the DNS queries that containers send to port 53
	// of a gateway, or 0 for port 53.
	ResolverPort uint16
	// KeyEpoch counts how often the cluster's nodes have changed their WireGuard keys.
	// A node has a key of this epoch, and the previous one until all peers use the new one.
	KeyEpoch uint64
	// Peers are the other nodes. Tunnelled packets from any other address are dropped.
	Peers []Peer
	// Networks are those with a container on this node, and the mesh network.
	Networks []Network
	// Endpoints are the containers on other nodes, on these networks. Those on
	// this node are known from their attachments.
	Endpoints []Endpoint
	// WaysOut are the IDs of this node's tasks that have a gateway on one of the engine's own networks. They have
	// external access even on internal networks, since older engines give them a default route to the mesh network
	// anyway.
	WaysOut []string
	// Isolated are the IDs of this node's tasks that are on internal networks only, apart from the mesh network.
	// This cannot be derived reliably from their interfaces, since a container can delete its own.
	Isolated []string
	// Exits are the containers with a fixed address for outgoing traffic.
	Exits Exits `json:",omitzero"`
	// ObeysFirewall keeps published ports closed if the host's firewall drops them by default, except for ExemptPorts. It needs Config.Admit.
	ObeysFirewall bool           `json:",omitempty"`
	ExemptPorts   []policy.Ports `json:",omitempty"`
	// RestrictsMetadata keeps containers from policy.MetadataServices, except for MetadataGrants.
	RestrictsMetadata bool            `json:",omitempty"`
	MetadataGrants    []MetadataGrant `json:",omitempty"`
}

// MetadataGrant lets a container reach a metadata service from its address on the mesh network.
type MetadataGrant = nft.MetadataGrant

// Transport is how packets travel to a peer.
type Transport string

// The transports.
const (
	// TransportDefault means the tunnel for a peer, and the peer's transport for a network.
	TransportDefault Transport = ""
	// TransportVXLAN is the tunnel.
	TransportVXLAN Transport = "vxlan"
	// TransportDirect means that the peer accepts packets without encapsulation. They
	// are sent that way if Config.Direct is set, the peer is on a link of this node, and
	// probes show that such frames arrive. Otherwise they take the tunnel. See DESIGN.md.
	TransportDirect Transport = "direct"
	// TransportWireGuard is for networks only: their packets are encrypted to every
	// peer, or dropped. They are not tunnelled, except on the mesh network, where the
	// tunnel is inside WireGuard.
	TransportWireGuard Transport = "wireguard"
)

// Peer is another node.
type Peer struct {
	ID string
	// Addr is the peer's underlay address. If another node has the same one behind another router, it is wellknown.InsideAddr.
	Addr netip.Addr
	// Transport is that of the packets which are not encrypted.
	Transport  Transport
	Protection Protection `json:",omitempty"`
	// Endpoints is set if one of the two nodes is behind NAT. It has the addresses to try for WireGuard, the most likely one first.
	Endpoints []netip.Addr `json:",omitempty"`
	// Keys are the public keys that the peer accepts encrypted packets with, newest first.
	Keys []wireguard.PublicKey
	// Down says that the managers consider the peer dead. A key rotation does not wait for it.
	Down bool
	// Silent says that the peer does not respond to this node. Connections that entered there may continue through other nodes, as with Down.
	Silent bool

	// pair is filled in by pairs.resolve.
	pair pair
}

// Network is one overlay network.
type Network struct {
	ID   string
	Name string
	// VNI is the VXLAN network identifier (RFC 7348), 1 to 2^24-1.
	VNI      uint32
	Subnets  []netip.Prefix
	Gateways []netip.Addr
	// Transport is how the network's packets travel to every peer. With TransportDefault
	// each peer's own transport applies. The mesh network always uses the tunnel,
	// encrypted or not.
	Transport Transport
	// Mesh marks the network that carries every container's default route and the
	// routing mesh. Its containers reach their node and the world beyond it, but
	// not each other.
	Mesh bool
	// Internal networks have no external access. A container that is on no other kind of network reaches neither its
	// node nor the world. It still answers clients of its published ports.
	Internal bool
	// Multicast says that multicast and broadcast reach all containers of the network. It needs Config.Relay. The mesh network never has it.
	Multicast bool
	// MTU is the longest packet in bytes, with the tunnel's headers, that the network's
	// containers may cause between nodes. With 0, or more than the paths support, the
	// paths' MTU applies.
	MTU int
	// Ranges are further addresses of its containers. The mesh network has none.
	Ranges []Range
	// Members are the underlay addresses of nodes that are on the network even without an endpoint.
	Members []netip.Addr `json:",omitempty"`
}

// Endpoint is a container on another node.
type Endpoint struct {
	VNI  uint32
	Addr netip.Addr
	// Node is the underlay address of the container's node.
	Node netip.Addr
}

// Attachment is a container's interface on this node.
type Attachment struct {
	// ID identifies the interface. It is the engine's endpoint ID.
	ID        string
	NetworkID string
	VNI       uint32
	Addrs     []netip.Prefix
	MAC       string
	// TaskID is empty for containers started by hand.
	TaskID string
	Mesh   bool
	// Internal says that the network is internal, according to the engine.
	Internal bool
	// NoGateway says that the container has no default route on this interface, although it is on the mesh network.
	NoGateway bool `json:",omitempty"`
}

// NodePorts says which ports of this node the host's firewall must accept packets for, and from whom. The ports of WireGuard are
// added. The zero value opens nothing.
type NodePorts struct {
	// Ports are written as firewalls do, such as 2377/tcp.
	Ports []string
	// From are the addresses of the other nodes.
	From []netip.Addr
	// Public is a further TCP port that is open for all addresses, or zero.
	Public uint16
	// VPN is the UDP port for devices, or zero. With it, their gateway also reaches the node.
	VPN uint16
}

// empty reports whether s asks for nothing, because the node is in no cluster.
func (s State) empty() bool {
	return !s.Local.IsValid() && len(s.Peers) == 0 && len(s.Networks) == 0 && len(s.Endpoints) == 0
}

func (s State) resolver() uint16 { return cmp.Or(s.ResolverPort, 53) }

// mesh returns the mesh network.
func (s State) mesh() Network {
	if i := slices.IndexFunc(s.Networks, func(n Network) bool { return n.Mesh }); i >= 0 {
		return s.Networks[i]
	}
	return Network{Mesh: true}
}

type gateway struct {
	vni  uint32
	addr netip.Addr
}

// gateways returns the addresses of the mesh network that the node itself has.
func (s State) gateways() []gateway {
	var out []gateway
	for _, n := range s.Networks {
		if !n.Mesh {
			continue
		}
		for _, g := range n.Gateways {
			if g.IsValid() {
				out = append(out, gateway{n.VNI, g})
			}
		}
	}
	return out
}

// gatewayFor returns the gateway of a container's own subnet: the address that
// the node sends from to the container. It is invalid if there is none.
func (s State) gatewayFor(vni uint32, a netip.Prefix) netip.Addr {
	for _, g := range s.gateways() {
		if g.vni == vni && a.Contains(g.addr) {
			return g.addr
		}
	}
	return netip.Addr{}
}

// families lists the IP versions of the networks' subnets: false for IPv4, true for IPv6.
func (s State) families() (out []bool) {
	for _, v6 := range []bool{false, true} {
		if slices.ContainsFunc(s.Networks, func(n Network) bool {
			return slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Addr().Is6() == v6 })
		}) {
			out = append(out, v6)
		}
	}
	return out
}

// encryptedPeers returns the peers that need WireGuard: for all packets, or for a common encrypted network. Both
// sides agree on that, since each knows the other's containers on its own networks.
func (s State) encryptedPeers() []Peer {
	encrypted, on := map[uint32]bool{}, map[netip.Addr]bool{}
	for _, n := range s.Networks {
		encrypted[n.VNI] = n.encrypted()
		if n.encrypted() && n.Mesh { // every node is on the mesh network
			return slices.Clone(s.Peers)
		}
		for _, node := range n.Members {
			on[node] = on[node] || n.encrypted()
		}
	}
	for _, e := range s.Endpoints {
		if encrypted[e.VNI] {
			on[e.Node] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(s.Peers), func(p Peer) bool { return !on[p.Addr] && !p.pair.usesWireGuard() })
}

// encrypted reports whether the network's packets never travel in the clear.
func (n Network) encrypted() bool { return n.Transport == TransportWireGuard }

// Precedence orders the networks by which a container reaches a range that several have. Encrypted ones come first.
func (n Network) Precedence() int {
	if n.encrypted() {
		return int(n.VNI)
	}
	return maxVNI + int(n.VNI)
}

// tunnelled reports whether the network's packets take the tunnel to every peer.
func (n Network) tunnelled() bool { return n.Mesh || n.Transport == TransportVXLAN }

// bare reports whether the network's packets to a peer are sent into WireGuard as they are. WireGuard finds the peer by their addresses,
// and routed ranges are unique only among encrypted networks. So the other networks with a router need the tunnel inside WireGuard.
func (n Network) bare(p Peer) bool {
	return !n.Mesh && (n.encrypted() || p.pair.Encrypts && !n.hasRouter())
}

// inside reports whether the network's packets to a peer take the tunnel inside WireGuard.
func (n Network) inside(p Peer) bool { return (n.encrypted() || p.pair.Encrypts) && !n.bare(p) }

// networksByVNI returns the networks by their VNIs.
func (s State) networksByVNI() map[uint32]Network {
	networks := make(map[uint32]Network, len(s.Networks))
	for _, n := range s.Networks {
		networks[n.VNI] = n
	}
	return networks
}

// peersByAddr returns the peers by their addresses.
func (s State) peersByAddr() map[netip.Addr]Peer {
	peers := make(map[netip.Addr]Peer, len(s.Peers))
	for _, p := range s.Peers {
		peers[p.Addr] = p
	}
	return peers
}

// underlay returns the address that packets to the peer are sent to at first.
func (p Peer) underlay() netip.Addr {
	if len(p.Endpoints) > 0 {
		return p.Endpoints[0]
	}
	return p.Addr
}

// limitMTU returns a path's MTU, or the network's own if that is less.
func (n Network) limitMTU(mtu int) int {
	if n.MTU > 0 {
		return min(n.MTU, mtu)
	}
	return mtu
}

// key returns the peer's key of an epoch.
func (p Peer) key(epoch uint64) (wireguard.PublicKey, bool) {
	i := slices.IndexFunc(p.Keys, func(k wireguard.PublicKey) bool { return k.Epoch == epoch })
	if i < 0 {
		return wireguard.PublicKey{}, false
	}
	return p.Keys[i], true
}
