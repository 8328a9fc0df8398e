package link

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// On nodes without eBPF the kernel itself forwards containers' packets, by routing tables that are separate
// from the machine's. A route into the tunnel has the network and the node as metadata for the tunnel device
// (lightweight tunnel, RTA_ENCAP). All these routes share one gateway that does not exist. Otherwise each
// remote container would become a neighbour on the device.

// Table is the routing table that the kernel consults first ('m').
const Table = 0x6d

// hops is the TTL of tunnelled packets.
const hops = 64

// Hop is a route in one of our tables: to a container of this node, to one of another node, or nowhere.
type Hop struct {
	// Ifindex is the container's device or, with Node, the tunnel device. If it is zero, senders are told that
	// the destination is unreachable.
	Ifindex int
	// Source is the source address of the node's own packets. It may be unset.
	Source netip.Addr
	// Node, if set, is reached through the tunnel, on the network VNI. From is the source address of the outer packets. It may be unset.
	Node, From netip.Addr
	VNI        uint32
	// Sealed says that the device is a WireGuard device, which chooses the node by the destination.
	Sealed bool
	// MTU replaces the device's MTU, unless it is zero.
	MTU int
}

// HopKey identifies a Hop by its table and destination.
type HopKey struct {
	Table uint32
	To    netip.Prefix
}

func noGateway(v6 bool) net.IP {
	if v6 {
		return net.ParseIP("fe80::6d")
	}
	return net.IPv4(169, 254, 109, 1).To4()
}

// PutHop sets a route.
func (c *Netlink) PutHop(k HopKey, h Hop) error {
	route := hopRoute(k)
	route.LinkIndex, route.MTU, route.Src = h.Ifindex, h.MTU, h.Source.AsSlice()
	switch {
	case h.Ifindex == 0:
		route.Type = unix.RTN_UNREACHABLE
	case h.Node.IsValid():
		route.Gw, route.Flags = noGateway(k.To.Addr().Is6()), int(netlink.FLAG_ONLINK)
		route.Encap = &tunnelEncap{h.VNI, h.Node, h.From}
		if k.ForEgress() {
			route.Gw = EgressHop(k.To.Addr().Is6()).AsSlice()
		}
	default:
		route.Scope = netlink.SCOPE_LINK
	}
	if h.Ifindex != 0 {
		if err := errors.Join(c.enableIPv6At(k.To.Addr(), h.Ifindex), c.validateRouted(k.Table, h.Ifindex)); err != nil {
			return err
		}
	}
	if err := c.h.RouteReplace(route); err != nil {
		return fmt.Errorf("route to %s in table %d: %w", k.To, k.Table, err)
	}
	return nil
}

// DeleteHop removes a route. A missing route is no error.
func (c *Netlink) DeleteHop(k HopKey) error {
	if err := c.deleteRoute(hopRoute(k)); err != nil {
		return fmt.Errorf("delete route to %s in table %d: %w", k.To, k.Table, err)
	}
	return nil
}

func hopRoute(k HopKey) *netlink.Route {
	return &netlink.Route{
		Dst: ipNet(k.To), Table: int(k.Table), Protocol: routeProtocol,
	}
}

// tunnelEncap is LWTUNNEL_ENCAP_IP or LWTUNNEL_ENCAP_IP6, depending on the node's address.
type tunnelEncap struct {
	vni        uint32
	node, from netip.Addr
}

// Attributes of the encapsulation. They have the same numbers for IPv4 and IPv6 (linux/lwtunnel.h).
const (
	encapID    = 1
	encapNode  = 2
	encapFrom  = 3
	encapHops  = 4
	encapFlags = 6
	// encapChecksum (TUNNEL_CSUM) enables the UDP checksum, which IPv6 requires (RFC 8200).
	encapChecksum = 1
)

// Type implements netlink.Encap.
func (e *tunnelEncap) Type() int {
	if e.node.Is6() {
		return nl.LWTUNNEL_ENCAP_IP6
	}
	return nl.LWTUNNEL_ENCAP_IP
}

// Encode implements netlink.Encap.
func (e *tunnelEncap) Encode() ([]byte, error) {
	id := binary.BigEndian.AppendUint64(nil, uint64(e.vni))
	attrs := []*nl.RtAttr{nl.NewRtAttr(encapID, id), nl.NewRtAttr(encapNode, e.node.AsSlice()), nl.NewRtAttr(encapHops, []byte{hops})}
	if e.node.Is6() {
		attrs = append(attrs, nl.NewRtAttr(encapFlags, binary.BigEndian.AppendUint16(nil, encapChecksum)))
	}
	if e.from.IsValid() {
		attrs = append(attrs, nl.NewRtAttr(encapFrom, e.from.AsSlice()))
	}
	var out []byte
	for _, a := range attrs {
		out = append(out, a.Serialize()...)
	}
	return out, nil
}

// Decode implements netlink.Encap.
func (e *tunnelEncap) Decode(b []byte) error {
	attrs, err := nl.ParseRouteAttrAsMap(b)
	if err != nil {
		return err
	}
	if id := attrs[encapID].Value; len(id) == 8 {
		e.vni = uint32(binary.BigEndian.Uint64(id))
	}
	e.node = addr(attrs[encapNode].Value)
	if from := addr(attrs[encapFrom].Value); !from.IsUnspecified() {
		e.from = from
	}
	return nil
}

// String implements netlink.Encap.
func (e *tunnelEncap) String() string { return fmt.Sprintf("network %d at %s", e.vni, e.node) }

// Equal implements netlink.Encap.
func (e *tunnelEncap) Equal(x netlink.Encap) bool {
	o, ok := x.(*tunnelEncap)
	return ok && *o == *e
}

// Hops lists our routes outside of the tables main and local, which Routes lists. It parses the messages itself, since the library decodes
// only its own kinds of encapsulation.
func (c *Netlink) Hops() (map[HopKey]Hop, error) {
	out := map[HopKey]Hop{}
	devices, err := c.Devices()
	if err != nil {
		return nil, err
	}
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		messages, err := dump(func() ([][]byte, error) {
			req := nl.NewNetlinkRequest(unix.RTM_GETROUTE, unix.NLM_F_DUMP)
			req.AddData(&nl.RtMsg{RtMsg: unix.RtMsg{Family: uint8(family)}})
			return req.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWROUTE)
		})
		if err != nil {
			return nil, fmt.Errorf("list routes: %w", err)
		}
		for _, m := range messages {
			k, h, ok, err := parseHop(m)
			if err != nil {
				return nil, fmt.Errorf("list routes: %w", err)
			}
			if ok {
				h.Sealed = devices[h.Ifindex].WireGuard
				out[k] = h
			}
		}
	}
	return out, nil
}

func parseHop(b []byte) (k HopKey, h Hop, ours bool, err error) {
	msg := nl.DeserializeRtMsg(b)
	attrs, err := nl.ParseRouteAttrAsMap(b[msg.Len():])
	if err != nil || msg.Protocol != uint8(routeProtocol) {
		return k, h, false, err
	}
	to, ok := netip.AddrFromSlice(attrs[unix.RTA_DST].Value)
	if !ok {
		to = netip.IPv4Unspecified()
		if msg.Family == unix.AF_INET6 {
			to = netip.IPv6Unspecified()
		}
	}
	k = HopKey{uint32(msg.Table), netip.PrefixFrom(to, int(msg.Dst_len))}
	if t := attrs[unix.RTA_TABLE].Value; len(t) == 4 {
		k.Table = binary.NativeEndian.Uint32(t)
	}
	if i := attrs[unix.RTA_OIF].Value; len(i) == 4 && msg.Type == unix.RTN_UNICAST {
		h.Ifindex = int(binary.NativeEndian.Uint32(i))
	}
	if s := attrs[unix.RTA_PREFSRC].Value; len(s) > 0 {
		h.Source = addr(s)
	}
	if mtu := attribute(attrs[unix.RTA_METRICS].Value, unix.RTAX_MTU); len(mtu) == 4 {
		h.MTU = int(binary.NativeEndian.Uint32(mtu))
	}
	if e := attrs[unix.RTA_ENCAP].Value; len(e) > 0 {
		var encap tunnelEncap
		err = encap.Decode(e)
		h.VNI, h.Node, h.From = encap.vni, encap.node, encap.from
	}
	return k, h, k.Table != unix.RT_TABLE_MAIN && k.Table != unix.RT_TABLE_LOCAL, err
}
