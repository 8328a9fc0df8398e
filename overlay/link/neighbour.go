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

// Neighbour identifies an entry of the neighbour table.
type Neighbour struct {
	Ifindex int
	Addr    netip.Addr
}

// Neighbours lists the permanent neighbours of the namespace.
func (c *Netlink) Neighbours() (map[Neighbour][6]byte, error) {
	return c.neighbours(netlink.NUD_PERMANENT)
}

// KnownNeighbours lists the neighbours with a valid MAC address (NUD_VALID). If only is not empty, the result is limited to those.
func (c *Netlink) KnownNeighbours(only ...Neighbour) (map[Neighbour][6]byte, error) {
	return c.neighbours(netlink.NUD_PERMANENT|netlink.NUD_NOARP|netlink.NUD_REACHABLE|
		netlink.NUD_PROBE|netlink.NUD_STALE|netlink.NUD_DELAY, only...)
}

// neighbours reads the kernel's table entry by entry. ARP requests from forged addresses can fill it with hundreds of thousands of entries, and
// machines on the node's links and containers on the engine's bridges can send such.
func (c *Netlink) neighbours(states uint16, only ...Neighbour) (map[Neighbour][6]byte, error) {
	wanted := make(map[Neighbour]bool, len(only))
	for _, n := range only {
		wanted[n] = true
	}
	out := map[Neighbour][6]byte{}
	_, err := dump(func() ([]struct{}, error) {
		request := nl.NewNetlinkRequest(unix.RTM_GETNEIGH, unix.NLM_F_DUMP)
		request.AddData(&netlink.Ndmsg{})
		return nil, request.ExecuteIter(unix.NETLINK_ROUTE, unix.RTM_NEWNEIGH, func(m []byte) bool {
			const index, state, attributes = 4, 8, 12 // offsets in struct ndmsg
			if len(m) < attributes || binary.NativeEndian.Uint16(m[state:])&states == 0 {
				return true
			}
			ip, _ := netip.AddrFromSlice(attribute(m[attributes:], netlink.NDA_DST))
			n := Neighbour{int(binary.NativeEndian.Uint32(m[index:])), ip}
			if mac := attribute(m[attributes:], netlink.NDA_LLADDR); len(mac) == 6 && (len(only) == 0 || wanted[n]) {
				out[n] = [6]byte(mac)
			}
			return true
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list neighbours: %w", err)
	}
	return out, nil
}

// attribute returns the value of the first attribute of a kind, or nil if there is none.
func attribute(attributes []byte, kind uint16) []byte {
	for len(attributes) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(attributes))
		if size < unix.SizeofRtAttr || size > len(attributes) {
			return nil
		}
		if binary.NativeEndian.Uint16(attributes[2:]) == kind {
			return attributes[unix.SizeofRtAttr:size]
		}
		const alignment = 4
		attributes = attributes[min((size+alignment-1)/alignment*alignment, len(attributes)):]
	}
	return nil
}

// PutNeighbour adds a permanent neighbour, so that the node need not resolve a container's MAC address.
func (c *Netlink) PutNeighbour(n Neighbour, mac [6]byte) error {
	if err := c.enableIPv6At(n.Addr, n.Ifindex); err != nil {
		return err
	}
	if err := c.h.NeighSet(neigh(n, mac[:])); err != nil {
		return fmt.Errorf("neighbour %s: %w", n.Addr, err)
	}
	return nil
}

// DeleteNeighbour removes a neighbour. A missing neighbour is no error.
func (c *Netlink) DeleteNeighbour(n Neighbour) error {
	if err := c.h.NeighDel(neigh(n, nil)); err != nil && !missing(err) && !errors.Is(err, unix.ENXIO) {
		return fmt.Errorf("delete neighbour %s: %w", n.Addr, err)
	}
	return nil
}

func neigh(n Neighbour, mac net.HardwareAddr) *netlink.Neigh {
	family := netlink.FAMILY_V4
	if n.Addr.Is6() {
		family = netlink.FAMILY_V6
	}
	return &netlink.Neigh{
		LinkIndex: n.Ifindex, Family: family, State: netlink.NUD_PERMANENT,
		IP: n.Addr.AsSlice(), HardwareAddr: mac,
	}
}
