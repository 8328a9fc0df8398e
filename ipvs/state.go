package ipvs

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// State is the whole desired state of a node's load balancers.
type State struct {
	Services []Service
	// NodeAddrs are the addresses of this node that published ports answer on.
	NodeAddrs []netip.Addr
	// MeshVNI is the network that published ports reach their tasks through.
	MeshVNI uint32
	// MeshAddr is the IPv4 address of the node on that network, or the zero Addr. If the node has no
	// other IPv4 address, its processes' connections to 127.0.0.1 come from this one. Ports that are
	// published on this address are port forwards: only processes of the node can use them.
	MeshAddr netip.Addr
	// TunnelAddr is the one of NodeAddrs that tunnels between nodes use.
	TunnelAddr netip.Addr
	// TunnelLimit is the largest packet, in bytes, that reaches tasks on other nodes. Senders of
	// longer packets to a published port get an ICMP error. If it is zero, longer packets are fragmented.
	TunnelLimit int
	// Subnets are those of the networks with VIPs. To clients outside of a subnet, its VIPs are addresses
	// of other machines. Balancers that know each packet's network do not need them.
	Subnets []netip.Prefix
	// Clients are the containers of this node. A Balancer may connect their sockets directly to
	// backends. Packets of other containers are balanced as well.
	Clients []Client
	// Targets are the container ports on this node that published ports forward to, on whichever node's addresses
	// they are published. Other nodes reach no other ports of containers through the mesh network. Otherwise any
	// node could reach all containers, and divert what they send. If it is nil, EntryTargets derives it
	// from Services.
	Targets []Target
}

// Target is a container port that published ports forward to.
type Target struct {
	Addr     netip.Addr
	Port     uint16
	Protocol Protocol
}

// IsPortForward reports whether a service is only for processes of the node; see MeshAddr.
func (s State) IsPortForward(k Key) bool {
	return k.Port != 0 && k.VIP.IsValid() && k.VIP == s.MeshAddr
}

func (s State) hasPortForwards() bool {
	return slices.ContainsFunc(s.Services, func(svc Service) bool { return s.IsPortForward(svc.Key) })
}

// Compare orders targets by address, port and protocol.
func (t Target) Compare(o Target) int {
	return cmp.Or(t.Addr.Compare(o.Addr), cmp.Compare(t.Port, o.Port), cmp.Compare(t.Protocol, o.Protocol))
}

// EntryTargets returns Targets or, if it is nil, the backends of all published ports in Services.
func (s State) EntryTargets() []Target {
	if s.Targets != nil {
		return s.Targets
	}
	var out []Target
	for _, svc := range s.Services {
		if !svc.Published() {
			continue
		}
		for _, b := range svc.Backends {
			out = append(out, Target{Addr: b.Addr, Port: cmp.Or(b.Port, svc.Port), Protocol: svc.Protocol})
		}
	}
	return out
}

// Client is a container, with its addresses on all networks whose VIPs it may use. No two
// containers have the same address.
type Client struct {
	Addrs []ClientAddr
	// ByPacket keeps its connections from being translated at the socket, so that its own firewall sees the VIPs.
	ByPacket bool
}

// ClientAddr is an address of a container on a network.
type ClientAddr struct {
	VNI  uint32
	Addr netip.Addr
}

// Compare orders addresses by their networks, and then as netip does.
func (a ClientAddr) Compare(o ClientAddr) int {
	return cmp.Or(cmp.Compare(a.VNI, o.VNI), a.Addr.Compare(o.Addr))
}

// Protocol is an IP protocol number (IANA); zero means any.
type Protocol uint8

// The protocols that can be balanced.
const (
	AnyProtocol Protocol = 0
	TCP         Protocol = 6
	UDP         Protocol = 17
)

// Key identifies a service: a VIP or a published port.
type Key struct {
	// VNI is the network of the VIP. For published ports it is State.MeshVNI.
	VNI uint32
	// VIP is the virtual IP. For a published port it is the address that the port is published on:
	//
	//	zero Addr                 every IPv4 address of the node
	//	netip.IPv6Unspecified()   every IPv6 address of the node
	//	127.0.0.1, ::1            any address of that IP version, but only for processes of the node
	//	State.MeshAddr            this address, only for processes of the node
	//	another address           this address alone
	//
	// Connections to ::1 use IPv4 if the node has no IPv6.
	VIP netip.Addr
	// Port is zero for VIPs, which balance all ports.
	Port     uint16
	Protocol Protocol
}

// Service distributes the connections to a key among backends.
type Service struct {
	Key
	// Name appears in metrics and logs.
	Name     string
	Backends []Backend
	// Algorithm chooses the backend of a new connection. The default is Random2.
	Algorithm Algorithm
	// Table selects the lookup table if Algorithm is Maglev.
	Table Table
	// Affinity is the time for which new connections from the same client address go to the same
	// backend, counted from the client's last new connection, in whole seconds. Zero disables it.
	Affinity time.Duration
	// AffinityGroup joins the published ports of one application, unless it is zero. With Affinity, a client gets the
	// same backend address on all ports of a group. They must have the same backends, apart from Backend.Port.
	AffinityGroup uint32
	// PreferLocal sends new connections to backends on this node as long as one is available.
	PreferLocal bool
	// LocalOnly restricts a published port to backends on this node. Without one, the node refuses
	// new connections.
	LocalOnly bool
	// DirectReturn lets the nodes of a published port's backends answer clients directly (direct
	// server return), where their links allow it.
	DirectReturn bool
	// ByPacket keeps TCP connections to a VIP from being translated at the socket, so that rules in the client's network namespace
	// see the VIP.
	ByPacket bool
	// Hold lets new TCP connections wait while there is no backend for them. Only the eBPF balancer does so: see its OnHold.
	Hold bool
	// Ejection configures outlier ejection. The zero value disables it.
	Ejection Ejection
}

// Ejection configures when failing backends get no new connections for a while. Each node judges by
// the connections that it balances itself. Durations are whole seconds.
type Ejection struct {
	// After is the number of consecutive failures Within a duration that eject a backend, if another
	// backend of the service succeeds.
	After  int
	Within time.Duration
	// First is the duration of the first ejection. It doubles with each further one, up to Longest.
	First, Longest time.Duration
}

// Algorithm chooses a backend for a new connection.
type Algorithm string

// The algorithms. All of them respect weights. They count the recently active TCP connections that
// this node balances.
const (
	// Random2 chooses two backends at random, and takes the one with fewer connections
	// (Mitzenmacher, "The Power of Two Choices").
	Random2 Algorithm = "random2"
	// RoundRobin chooses the backends in turn.
	RoundRobin Algorithm = "rr"
	// LeastConn chooses the backend with the fewest connections.
	LeastConn Algorithm = "leastconn"
	// Maglev chooses by a consistent hash of the connection's addresses and ports. All nodes choose
	// the same backend, and few connections change theirs when backends are added or removed
	// (Eisenbud et al., NSDI 2016).
	Maglev Algorithm = "maglev"
)

// Algorithms returns all algorithms.
func Algorithms() []Algorithm { return []Algorithm{Random2, RoundRobin, LeastConn, Maglev} }

// Bounds of Backend.Weight, Service.Affinity and Service.Ejection.
const (
	MaxWeight   = 256
	MaxAffinity = 24 * time.Hour
	MaxFailures = 1000           // Ejection.After
	MaxEjection = 24 * time.Hour // any duration of an Ejection
)

// Backend is a task that serves connections.
type Backend struct {
	Addr netip.Addr
	// Port is the destination port, or zero to keep the port that the client asked for.
	Port uint16
	// Draining backends get no new connections, but keep existing ones.
	Draining bool
	// Away backends are on an unreachable node. They drain as well, since the node may return, but
	// their UDP flows move to other backends at once.
	Away bool
	// Weight is the share of new connections, 1 to MaxWeight. Zero means 1.
	Weight uint16
	// Local backends are on this node.
	Local bool
	// Distant backends, such as those in other zones, get new connections only while no other backend is available.
	Distant bool
	// Ejected backends get no new connections as long as another backend is available, but keep
	// existing ones. [Reconciler] sets it.
	Ejected bool
}

// Published reports whether the key is a published port, not a VIP.
func (k Key) Published() bool {
	return k.Port != 0 || !k.VIP.IsValid() || k.VIP == netip.IPv6Unspecified()
}

// Everywhere reports whether a published port is published on all addresses of its IP version.
func (k Key) Everywhere() bool { return !k.VIP.IsValid() || k.VIP == netip.IPv6Unspecified() }

// Loopback4 returns the address that connections to 127.0.0.1 are sent to: the node's first IPv4
// address, or MeshAddr if it has none.
func (s State) Loopback4() netip.Addr {
	if i := slices.IndexFunc(s.NodeAddrs, netip.Addr.Is4); i >= 0 {
		return s.NodeAddrs[i]
	}
	return s.MeshAddr
}

// Loopback6 returns the address that connections to ::1 are sent to: the node's first IPv6 address.
// It returns the zero Addr if there is none. Loopback4 is used then.
func (s State) Loopback6() netip.Addr {
	if i := slices.IndexFunc(s.NodeAddrs, netip.Addr.Is6); i >= 0 {
		return s.NodeAddrs[i]
	}
	return netip.Addr{}
}

// String returns the key in words, such as "VIP 10.0.1.2 on network 4097".
func (k Key) String() string {
	if k.Published() {
		family := ""
		switch {
		case !k.Everywhere():
			family = " at " + k.VIP.String()
		case k.VIP.IsValid():
			family = " (IPv6)"
		}
		return fmt.Sprintf("published %d/%d%s on network %d", k.Port, k.Protocol, family, k.VNI)
	}
	return fmt.Sprintf("VIP %s on network %d", k.VIP, k.VNI)
}

// Choosable returns the backends of a normalized service that get new connections. It skips ejected
// and distant backends, and with PreferLocal those on other nodes, unless no backend would be left.
func (s Service) Choosable() []Backend {
	serving := slices.DeleteFunc(slices.Clone(s.Backends), func(b Backend) bool { return b.Draining || s.LocalOnly && !b.Local })
	keep := func(good func(Backend) bool) {
		if chosen := slices.DeleteFunc(slices.Clone(serving), func(b Backend) bool { return !good(b) }); len(chosen) > 0 {
			serving = chosen
		}
	}
	keep(func(b Backend) bool { return !b.Ejected })
	keep(func(b Backend) bool { return !b.Distant })
	if s.PreferLocal {
		keep(func(b Backend) bool { return b.Local })
	}
	return serving
}
