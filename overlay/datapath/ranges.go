package datapath

import "net/netip"

// The flags of bpf/ranges.h.
const ifaceRouter, endpointBesideRouter = 0x40, 0x40

// RangeKey is a routed range of a network (struct range_key).
type RangeKey struct {
	Bits, VNI, V6 uint32
	Addr          Addr
}

// RangeKeyOf converts a prefix.
func RangeKeyOf(vni uint32, p netip.Prefix) RangeKey {
	subnet := SubnetKeyOf(p)
	key := RangeKey{Bits: 64 + subnet.Bits, VNI: vni, Addr: subnet.Addr}
	if p.Addr().Is6() {
		key.V6 = 1
	}
	return key
}

// Router returns i for a container that may send from all addresses that lead to it.
func (i Iface) Router() Iface {
	i.Flags |= ifaceRouter
	return i
}

// BesideRouter returns e for a container of this node whose network has ranges.
func (e Endpoint) BesideRouter() Endpoint {
	e.Flags |= endpointBesideRouter
	return e
}
