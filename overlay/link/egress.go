package link

import (
	"errors"
	"net/netip"
)

// EgressMAC is the destination of frames between a container's node and its gateway to the outside. It tells them from those of published ports.
func EgressMAC() [6]byte { return [6]byte{0x02, 0x6d, 0x65, 0x73, 0x68, 0x65} }

// EgressHop is the next hop of their routes. It exists only as a permanent neighbour with EgressMAC.
func EgressHop(v6 bool) netip.Addr {
	if v6 {
		return netip.MustParseAddr("fe80::65")
	}
	return netip.AddrFrom4([4]byte{169, 254, 109, 0x65})
}

// EgressTables is the first of the routing tables for such routes ('e').
const EgressTables = 0x65000000

// ForEgress reports whether the route is in one of these tables.
func (k HopKey) ForEgress() bool { return k.Table&0xff000000 == EgressTables }

// FilterByMark makes a device drop the IPv4 packets whose responses would have no route with the same mark.
func FilterByMark(name string) error {
	const loose = "2"
	return errors.Join(validateByMark(name), PutSysctl("net/ipv4/conf/"+name+"/rp_filter", loose))
}

// FiltersByMark reports whether a device does that.
func FiltersByMark(name string) bool {
	on := func(key string) bool {
		value, _ := Sysctl("net/ipv4/conf/" + name + "/" + key) // the device may be gone
		return value > "0"
	}
	return on("src_valid_mark") && on("rp_filter")
}
