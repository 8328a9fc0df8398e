package datapath

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/cilium/ebpf"
)

// Addr is an IP address in the format of the maps: 16 bytes, with IPv4 mapped into IPv6.
type Addr [16]byte

// AddrOf converts an address. The zero netip.Addr becomes the zero Addr, which means none.
func AddrOf(a netip.Addr) Addr {
	if !a.IsValid() {
		return Addr{}
	}
	return a.As16()
}

// Netip converts the address back.
func (a Addr) Netip() netip.Addr {
	if a == (Addr{}) {
		return netip.Addr{}
	}
	return netip.AddrFrom16(a).Unmap()
}

// MAC is an Ethernet address.
type MAC [6]byte

// Iface flags.
const (
	ifaceMesh     = 1
	ifaceInternal = 2
	ifaceRelayed  = 0x80
)

// Iface says which packets may come from a container's interface (struct iface).
type Iface struct {
	VNI   uint32
	Flags uint32
	Addr4 Addr
	Addr6 Addr
	MAC   MAC
	// HostBits is the size of the subnet of Addr4, which determines its broadcast address.
	HostBits uint8
	_        byte
}

// NewIface allows addrs, at most one of each IP version, on the network vni.
func NewIface(vni uint32, mesh bool, mac MAC, addrs []netip.Prefix) Iface {
	v := Iface{VNI: vni, MAC: mac}
	if mesh {
		v.Flags = ifaceMesh
	}
	for _, p := range addrs {
		if p.Addr().Unmap().Is4() {
			v.Addr4, v.HostBits = AddrOf(p.Addr()), uint8(p.Addr().BitLen()-p.Bits())
		} else {
			v.Addr6 = AddrOf(p.Addr())
		}
	}
	return v
}

// Internal returns i for a container without external access.
func (i Iface) Internal() Iface {
	i.Flags |= ifaceInternal
	return i
}

// Relayed returns i for a network with multicast.
func (i Iface) Relayed() Iface {
	i.Flags |= ifaceRelayed
	return i
}

// IsInternal reports whether the container has no external access.
func (i Iface) IsInternal() bool { return i.Flags&ifaceInternal != 0 }

// EndpointKey is an address on a network (struct endpoint_key).
type EndpointKey struct {
	VNI  uint32
	Addr Addr
}

// Endpoint flags.
const (
	endpointHost      = 1
	endpointTunnel    = 2
	endpointEncrypted = 4
)

// AnswerNoted is the bit of Datapath.Answers that says that the peer accepts direct frames of published ports.
const AnswerNoted uint64 = 1

// The switches. SwitchDirect says that Datapath.OnLink may have entries, SwitchAnswer that probes of those
// peers are answered, and SwitchOutput that answers of published ports take the kernel's output path
// (bpf/hook.h). SwitchIPsec says that all packets of the tunnel must pass the kernel's IPsec policies, and SwitchChecksum
// that they need a UDP checksum.
const (
	SwitchDirect   uint32 = 1
	SwitchAnswer   uint32 = 2
	SwitchOutput   uint32 = 4
	SwitchIPsec    uint32 = 8
	SwitchChecksum uint32 = 16
)

// How packets of an encrypted network travel: in the tunnel inside WireGuard, or directly in WireGuard.
const (
	EncryptedTunnel uint32 = 1
	EncryptedBare   uint32 = 2
)

// OnLink is a peer on a link (struct onlink). The MACs are zero for peers with an IPv4 address, whose MAC is
// looked up in the kernel's neighbour table.
type OnLink struct {
	Ifindex  uint32
	MAC, Own MAC
}

// Endpoint says where an address is (struct endpoint). Create one with the functions below.
type Endpoint struct {
	Ifindex uint32
	Flags   uint32
	Node    Addr
	MAC     MAC
	_       [2]byte
}

// LocalEndpoint returns a container of this node behind the device ifindex.
func LocalEndpoint(ifindex int, mac MAC) Endpoint {
	return Endpoint{Ifindex: uint32(ifindex), MAC: mac}
}

// RemoteEndpoint returns a container of another node.
func RemoteEndpoint(node netip.Addr) Endpoint { return Endpoint{Node: AddrOf(node)} }

// TunnelEndpoint returns a container of another node that is always reached through the tunnel, even if the
// node accepts direct frames. Its packets may have source addresses of clients.
func TunnelEndpoint(node netip.Addr) Endpoint {
	return Endpoint{Node: AddrOf(node), Flags: endpointTunnel}
}

// EncryptedEndpoint returns a container of another node that is reached through WireGuard or not at all.
func EncryptedEndpoint(node netip.Addr) Endpoint {
	return Endpoint{Node: AddrOf(node), Flags: endpointEncrypted}
}

// HostEndpoint returns an address of the node itself.
func HostEndpoint() Endpoint { return Endpoint{Flags: endpointHost} }

// Local reports whether the endpoint is a container of this node.
func (e Endpoint) Local() bool { return e.Ifindex != 0 }

// Tunnelled reports whether the endpoint is only reached through the tunnel.
func (e Endpoint) Tunnelled() bool { return e.Flags&endpointTunnel != 0 }

// Encrypted reports whether the endpoint is only reached through WireGuard.
func (e Endpoint) Encrypted() bool { return e.Flags&endpointEncrypted != 0 }

// Flags of a peer.
const (
	// PeerKnown is set for every peer.
	PeerKnown uint32 = 1 << iota
	// PeerEncrypt sends all packets to the peer through WireGuard.
	PeerEncrypt
	// PeerSealed drops the peer's packets that did not come through WireGuard.
	PeerSealed
)

// Cipher says how encrypted packets reach a node (struct cipher).
type Cipher struct {
	// Ifindex is the index of the WireGuard device.
	Ifindex uint32
	// Inside is the destination of tunnelled packets inside WireGuard, or zero if there are none.
	Inside Addr
}

// SubnetKey is a network's subnet (struct subnet_key).
type SubnetKey struct {
	// Bits is the prefix length in the 16 bytes, which is 96 more than that of an IPv4 prefix.
	Bits uint32
	Addr Addr
}

// SubnetKeyOf converts a prefix.
func SubnetKeyOf(p netip.Prefix) SubnetKey {
	p = p.Masked()
	bits := uint32(p.Bits())
	if p.Addr().Is4() {
		bits += 96
	}
	return SubnetKey{Bits: bits, Addr: AddrOf(p.Addr())}
}

// Settings are shared by all programs of a node (struct config).
type Settings struct {
	VXLANIfindex uint32
	// VXLANPort is in network byte order.
	VXLANPort [2]byte
	RouterMAC MAC
}

// Self is the node's own MAC address in the tunnel (struct self).
type Self struct {
	MAC MAC
	_   [2]byte
}

// Table is an eBPF map.
type Table[K, V comparable] struct {
	name string
	m    *ebpf.Map
}

// NewTable returns the table of a map that a stage has loaded. The name is for errors.
func NewTable[K, V comparable](name string, m *ebpf.Map) Table[K, V] { return Table[K, V]{name, m} }

// Put inserts or replaces an entry atomically: a packet sees the old value or the new one. If there is no room
// the error is a FullError.
func (t Table[K, V]) Put(k K, v V) error {
	if err := t.m.Put(k, v); err != nil {
		return fmt.Errorf("%s: put %v: %w", t.name, k, full(t.name, t.m, err))
	}
	return nil
}

// Delete removes k. A missing key is no error.
func (t Table[K, V]) Delete(k K) error {
	if err := t.m.Delete(k); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
		return fmt.Errorf("%s: delete %v: %w", t.name, k, err)
	}
	return nil
}

// Get returns the value of k, and whether there is one.
func (t Table[K, V]) Get(k K) (v V, ok bool, err error) {
	err = t.m.Lookup(k, &v)
	if errors.Is(err, ebpf.ErrKeyNotExist) {
		return v, false, nil
	}
	return v, err == nil, err
}

// How many entries one call reads, at first and at most. A call returns complete buckets of a hash table, and
// no bucket is larger. Most tables are small and read every few seconds, so that larger buffers would burden
// the garbage collector.
const (
	firstBatch = 64
	batch      = 4096
)

// All reads the whole table.
func (t Table[K, V]) All() (map[K]V, error) {
	all := map[K]V{}
	if err := t.Each(func(k K, v V) { all[k] = v }); err != nil {
		return nil, err
	}
	return all, nil
}

// Each visits all entries. It reads thousands of them per call if the kernel supports that (hash tables
// from Linux 5.6, tries from 5.15).
func (t Table[K, V]) Each(visit func(K, V)) error {
	var cursor ebpf.MapBatchCursor
	var keys []K
	var values []V
	for size := firstBatch; ; size = min(8*size, batch) {
		size = min(size, int(t.m.MaxEntries()))
		if size != len(keys) {
			keys, values = make([]K, size), make([]V, size)
		}
		n, err := t.m.BatchLookup(&cursor, keys, values, nil)
		if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return t.oneByOne(visit)
		}
		for i := range n {
			visit(keys[i], values[i])
		}
		if err != nil {
			return nil
		}
	}
}

func (t Table[K, V]) oneByOne(visit func(K, V)) error {
	var k K
	var v V
	it := t.m.Iterate()
	for it.Next(&k, &v) {
		visit(k, v)
	}
	if err := it.Err(); err != nil {
		return fmt.Errorf("%s: read: %w", t.name, err)
	}
	return nil
}
