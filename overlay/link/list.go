package link

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// listDevices lists all devices of the namespace, by index. Most of them belong to containers. So it parses only the needed attributes
// of veth pairs, and leaves other devices to the library.
func listDevices() (map[int]Device, error) {
	devices, err := dump(func() ([]Device, error) {
		var out []Device
		var others []netlink.Link
		var broken error
		request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
		request.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
		request.AddData(nl.NewRtAttr(unix.IFLA_EXT_MASK, nl.Uint32Attr(skipStatistics)))
		err := request.ExecuteIter(unix.NETLINK_ROUTE, unix.RTM_NEWLINK, func(m []byte) bool {
			if d, ok := readVeth(m); ok {
				out = append(out, d)
				return true
			}
			l, err := netlink.LinkDeserialize(nil, m)
			if err != nil {
				broken = err
				return false
			}
			others = append(others, l)
			return true
		})
		if err == nil {
			err = broken
		}
		many := manyMACs(others)
		for _, l := range others {
			out = append(out, deviceOf(l, many[l.Attrs().Index]))
		}
		return out, err
	})
	if err != nil {
		return nil, fmt.Errorf("list devices: %w", err)
	}
	out := make(map[int]Device, len(devices))
	for _, d := range devices {
		out[d.Index] = d
	}
	return out, nil
}

// devicesOf returns the devices of some routes. That is cheaper than a listing, in which most devices belong to containers.
func (c *Netlink) devicesOf(routes []netlink.Route) (map[int]Device, error) {
	devices, indexes := map[int]Device{}, map[int]bool{}
	for _, r := range routes {
		if r.LinkIndex > 0 {
			indexes[r.LinkIndex] = true
		}
	}
	return devices, c.reread(devices, indexes)
}

// InterfacesOf returns the interfaces with a global address among addrs, sorted by index. They have only a name, an index and flags.
func InterfacesOf(addrs []Addr) ([]net.Interface, error) {
	var out []net.Interface
	for _, a := range addrs {
		if !a.Prefix.Addr().IsGlobalUnicast() || slices.ContainsFunc(out, func(i net.Interface) bool { return i.Index == a.Ifindex }) {
			continue
		}
		l, err := netlink.LinkByIndex(a.Ifindex)
		if missing(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read network interface %d: %w", a.Ifindex, err)
		}
		attrs := l.Attrs()
		out = append(out, net.Interface{Index: a.Ifindex, Name: attrs.Name, Flags: attrs.Flags, HardwareAddr: attrs.HardwareAddr})
	}
	slices.SortFunc(out, func(a, b net.Interface) int { return a.Index - b.Index })
	return out, nil
}

// skipStatistics asks the kernel for no statistics, which are most of a message (RTEXT_FILTER_SKIP_STATS, rtnetlink.h).
const skipStatistics = 1 << 3

func deviceOf(l netlink.Link, manyMACs bool) Device {
	a := l.Attrs()
	d := Device{
		Name: a.Name, Index: a.Index, MTU: a.MTU, Alias: a.Alias, NetNsID: a.NetNsID,
		Up: a.Flags&net.FlagUp != 0, Silent: a.RawFlags&unix.IFF_NOARP != 0,
		Ethernet: a.EncapType == "ether", WireGuard: strings.HasPrefix(a.Name, WireGuardPrefix), ManyMACs: manyMACs,
		Bridge: l.Type() == "bridge",
	}
	if len(a.HardwareAddr) == len(d.MAC) {
		d.MAC = [6]byte(a.HardwareAddr)
	}
	if vx, ok := l.(*netlink.Vxlan); ok && vx.FlowBased {
		d.VXLANPort = uint16(vx.Port)
	}
	return d
}

// readVeth parses a message about a device (rtnetlink(7)). It returns false if the device is not a veth.
func readVeth(m []byte) (Device, bool) {
	const index, flags = 4, 8 // offsets in struct ifinfomsg
	if len(m) < unix.SizeofIfInfomsg {
		return Device{}, false
	}
	attributes := m[unix.SizeofIfInfomsg:]
	if text(attribute(attribute(attributes, unix.IFLA_LINKINFO), unix.IFLA_INFO_KIND)) != "veth" {
		return Device{}, false
	}
	state := binary.NativeEndian.Uint32(m[flags:])
	d := Device{
		Name: text(attribute(attributes, unix.IFLA_IFNAME)), Alias: text(attribute(attributes, unix.IFLA_IFALIAS)),
		Index: int(binary.NativeEndian.Uint32(m[index:])), MTU: int(number(attribute(attributes, unix.IFLA_MTU), 0)),
		NetNsID: int(int32(number(attribute(attributes, unix.IFLA_LINK_NETNSID), 1<<32-1))),
		Up:      state&unix.IFF_UP != 0, Silent: state&unix.IFF_NOARP != 0, Ethernet: true,
	}
	copy(d.MAC[:], attribute(attributes, unix.IFLA_ADDRESS))
	return d, true
}

// text returns the text of an attribute without its final zero.
func text(b []byte) string { return strings.TrimSuffix(string(b), "\x00") }

// number returns the value of a uint32 attribute, or missing if there is none.
func number(b []byte, missing uint32) uint32 {
	if len(b) != 4 {
		return missing
	}
	return binary.NativeEndian.Uint32(b)
}
