package ebpf

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf/internal/slots"
)

// The structures of bpf/desired.h, with the same names. Ports are in network byte order.
type (
	addr [16]byte
	port [2]byte

	serviceKey struct {
		VNI   uint32
		Addr  addr
		Port  port
		Proto uint8
		_     uint8
	}
	service struct {
		ID, Generation, Count uint32
		Affinity              uint32 // seconds
		Algorithm             uint8
		Local                 uint8
		// EjectAfter is a count. The others are in seconds.
		EjectAfter                            uint16
		EjectWithin, EjectFirst, EjectLongest uint32
	}
	slotKey struct {
		Service, Generation, Index uint32
	}
	slot struct {
		Addr   addr
		Port   port
		Weight uint16
	}
	backendKey struct {
		Service uint32
		Addr    addr
		Port    port
		_       uint16
	}
	targetKey struct {
		Addr  addr
		Port  port
		Proto uint8
		_     uint8
	}
	node struct {
		Netns   uint64
		MeshVNI uint32
		Addr4   [4]byte
		Flags   uint32
		Limit   uint32
		Addr6   addr
	}
	clientKey struct {
		VNI  uint32
		Addr addr
	}
	clientEntry struct {
		Count    uint32
		Networks [clientNetworks]clientKey
	}
	counters struct {
		Connections, Packets, Bytes, AnswerPackets, AnswerBytes, Refusals, Timeouts, Resets uint64
	}
	refusalKey struct {
		Service, Reason uint32
	}
	streak struct {
		Count, Since uint32
	}
	health struct {
		Limit, Window, Told, Trial uint32
		Streaks                    [2]streak
	}
	suspect struct {
		Backend        backendKey
		Failure, Count uint32
		Port           port
		Proto, Worked  uint8
		_              [4]uint8
	}
)

const (
	// A backend's value has state flags in the low bits, and the weight above them.
	serving     uint32 = 0
	draining    uint32 = 1
	onThisNode  uint32 = 2
	ejected     uint32 = 4
	away        uint32 = 8
	distant     uint32 = 1 << 15 // for user space only
	weightShift        = 16
	// portWords is PORT_WORDS.
	portWords = 1024
	// clientNetworks is CLIENT_NETWORKS.
	clientNetworks = 16
	// nodeSockets is NODE_SOCKETS.
	nodeSockets uint32 = 1
	// nodeAdmit is NODE_ADMIT.
	nodeAdmit uint32 = 2
	// migrating is NODE_MIGRATING.
	migrating uint32 = 4
)

func clientKeyOf(a ipvs.ClientAddr) clientKey { return clientKey{a.VNI, addrOf(a.Addr)} }

// clientOf returns the entry of a container. Networks beyond clientNetworks are translated by packets only.
func clientOf(c ipvs.Client) clientEntry {
	var out clientEntry
	for i, a := range c.Addrs[:min(len(c.Addrs), clientNetworks)] {
		out.Networks[i] = clientKeyOf(a)
		if !c.ByPacket {
			out.Count++
		}
	}
	return out
}

func (c clientEntry) client() ipvs.Client {
	out := ipvs.Client{ByPacket: c.Count == 0}
	for _, k := range c.Networks {
		if k != (clientKey{}) {
			out.Addrs = append(out.Addrs, ipvs.ClientAddr{VNI: k.VNI, Addr: k.Addr.netip()})
		}
	}
	return out
}

// anyIPv6 returns the address that means every IPv6 address of the node. The zero addr means every IPv4 address.
func anyIPv6() (a addr) {
	for i := range a {
		a[i] = 0xff
	}
	return a
}

func addrOf(a netip.Addr) addr {
	switch {
	case !a.IsValid():
		return addr{}
	case a == netip.IPv6Unspecified():
		return anyIPv6()
	}
	return a.As16()
}

func (a addr) netip() netip.Addr {
	switch a {
	case addr{}:
		return netip.Addr{}
	case anyIPv6():
		return netip.IPv6Unspecified()
	}
	return netip.AddrFrom16(a).Unmap()
}

func portOf(p uint16) (out port) {
	binary.BigEndian.PutUint16(out[:], p)
	return out
}

func (p port) number() uint16 { return binary.BigEndian.Uint16(p[:]) }

func keyOf(k ipvs.Key) serviceKey {
	return serviceKey{VNI: k.VNI, Addr: addrOf(k.VIP), Port: portOf(k.Port), Proto: uint8(k.Protocol)}
}

func (k serviceKey) key() ipvs.Key {
	return ipvs.Key{VNI: k.VNI, VIP: k.Addr.netip(), Port: k.Port.number(), Protocol: ipvs.Protocol(k.Proto)}
}

func backendKeyOf(id uint32, b ipvs.Backend) backendKey {
	return backendKey{Service: id, Addr: addrOf(b.Addr), Port: portOf(b.Port)}
}

func stateOf(b ipvs.Backend) uint32 {
	state := serving | uint32(max(b.Weight, 1))<<weightShift
	if b.Draining {
		state |= draining
	}
	if b.Local {
		state |= onThisNode
	}
	if b.Ejected {
		state |= ejected
	}
	if b.Distant {
		state |= distant
	}
	if b.Away {
		state |= away
	}
	return state
}

func (k backendKey) backend(state uint32) ipvs.Backend {
	return ipvs.Backend{
		Addr: k.Addr.netip(), Port: k.Port.number(), Weight: uint16(state >> weightShift), Distant: state&distant != 0,
		Draining: state&draining != 0, Local: state&onThisNode != 0, Ejected: state&ejected != 0, Away: state&away != 0,
	}
}

// Values of service.Local.
const (
	preferLocal  = 1
	localOnly    = 2
	directReturn = 4  // SERVICE_RETURN, may be combined with either
	byPacket     = 8  // SERVICE_BY_PACKET, likewise
	holding      = 16 // SERVICE_HOLD, likewise
	tableShift   = 6  // the two highest bits have the ipvs.Table
)

// Kinds of node addresses: ordinary, NODE_ADDR_TUNNEL and NODE_ADDR_MESH.
const (
	nodeAddr   uint32 = 1
	tunnelAddr uint32 = 2
	meshAddr   uint32 = 3
)

// serviceOf returns the entry of a service, without ID, Generation and Count.
func serviceOf(s ipvs.Service) service {
	out := service{Affinity: seconds(s.Affinity)}
	out.Algorithm = uint8(max(slices.Index(algorithms(), s.Algorithm), 0))
	switch {
	case s.LocalOnly:
		out.Local = localOnly
	case s.PreferLocal:
		out.Local = preferLocal
	}
	out.Local |= uint8(s.Table) << tableShift
	if s.Hold {
		out.Local |= holding
	}
	if s.ByPacket {
		out.Local |= byPacket
	}
	if s.DirectReturn {
		out.Local |= directReturn
	}
	out.EjectAfter = uint16(s.Ejection.After)
	out.EjectWithin, out.EjectFirst, out.EjectLongest = seconds(s.Ejection.Within), seconds(s.Ejection.First), seconds(s.Ejection.Longest)
	return out
}

func seconds(d time.Duration) uint32 { return uint32(d / time.Second) }

func duration(seconds uint32) time.Duration { return time.Duration(seconds) * time.Second }

func (v service) read(k ipvs.Key) ipvs.Service {
	out := ipvs.Service{Key: k, Affinity: duration(v.Affinity), PreferLocal: v.Local&preferLocal != 0, LocalOnly: v.Local&localOnly != 0}
	out.DirectReturn, out.ByPacket, out.Hold = v.Local&directReturn != 0, v.Local&byPacket != 0, v.Local&holding != 0
	out.Table = ipvs.Table(v.Local >> tableShift)
	out.Ejection = ipvs.Ejection{
		After: int(v.EjectAfter), Within: duration(v.EjectWithin), First: duration(v.EjectFirst), Longest: duration(v.EjectLongest),
	}
	if all := algorithms(); int(v.Algorithm) < len(all) {
		out.Algorithm = all[v.Algorithm]
	}
	return out
}

// publishedBits returns the content of the map published.
func publishedBits(services []ipvs.Service) []uint64 {
	words := make([]uint64, 2*portWords)
	for _, s := range services {
		if !s.Published() {
			continue
		}
		at := int(s.Port >> 6)
		if s.Protocol == ipvs.UDP {
			at += portWords
		}
		words[at] |= 1 << (s.Port & 63)
	}
	return words
}

// targetsOf returns the content of the map targets.
func targetsOf(state ipvs.State) map[targetKey]bool {
	targets := state.EntryTargets()
	out := make(map[targetKey]bool, len(targets))
	for _, t := range targets {
		out[targetKey{Addr: addrOf(t.Addr), Port: portOf(t.Port), Proto: uint8(t.Protocol)}] = true
	}
	return out
}

// algorithms are those of enum algorithm, in order.
func algorithms() []ipvs.Algorithm { return ipvs.Algorithms() }

// dropReasons are those of bpf/tracked.h, in order.
func dropReasons() []string {
	return []string{"no-backend", "backend-gone", "fragment", "protocol", "rewrite", "no-forwarding", "too-big", "table-full", "no-entry"}
}

func (c *counters) add(o counters) {
	c.Connections += o.Connections
	c.Packets += o.Packets
	c.Bytes += o.Bytes
	c.AnswerPackets += o.AnswerPackets
	c.AnswerBytes += o.AnswerBytes
	c.Refusals += o.Refusals
	c.Timeouts += o.Timeouts
	c.Resets += o.Resets
}

// failures are those of enum failure, in order.
func failures() []ipvs.Failure { return []ipvs.Failure{ipvs.NoAnswer, ipvs.CutShort} }

func slotsOf(s ipvs.Service) []slot {
	backends := slots.Of(s)
	out := make([]slot, len(backends))
	for i, b := range backends {
		out[i] = slot{Addr: addrOf(b.Addr), Port: portOf(b.Port), Weight: max(b.Weight, 1)}
	}
	return out
}
