package link

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// ExitMAC is the destination of frames between a container's node and its gateway to the outside. It tells them from those of published ports.
func ExitMAC() [6]byte { return [6]byte{0x02, 0x6d, 0x65, 0x73, 0x68, 0x65} }

// ExitHop is the next hop of their routes. It exists only as a permanent neighbour with ExitMAC.
func ExitHop(v6 bool) netip.Addr {
	if v6 {
		return netip.MustParseAddr("fe80::65")
	}
	return netip.AddrFrom4([4]byte{169, 254, 109, 0x65})
}

// ExitTables is the first of the routing tables for such routes ('e').
const ExitTables = 0x65000000

// ForExit reports whether the route is in one of these tables.
func (k HopKey) ForExit() bool { return k.Table&0xff000000 == ExitTables }

// ExitRule is a routing rule for such containers. Without a Table it drops packets. Conditions with a zero value match all packets.
type ExitRule struct {
	V6         bool
	Priority   int
	Table      uint32
	Mark, Mask uint32
	// Device is where the packet has arrived.
	Device string
	To     netip.Prefix
}

const exitProtocol = uint8(routeProtocol + 8)

func (r ExitRule) netlink() *netlink.Rule {
	out := Rule{V6: r.V6, To: r.To}.netlink()
	out.Table, out.Priority, out.Protocol, out.IifName = int(r.Table), r.Priority, exitProtocol, r.Device
	if r.Table == 0 {
		out.Type = unix.FR_ACT_BLACKHOLE
	}
	if r.Mask != 0 {
		out.Mark, out.Mask = r.Mark, &r.Mask
	}
	return out
}

// PutExitRule adds a rule. An existing rule is no error.
func (c *Netlink) PutExitRule(r ExitRule) error {
	if err := c.h.RuleAdd(r.netlink()); !errors.Is(err, unix.EEXIST) {
		return err
	}
	return nil
}

// DeleteExitRule removes a rule. A missing rule is no error.
func (c *Netlink) DeleteExitRule(r ExitRule) error {
	if err := c.h.RuleDel(r.netlink()); !missing(err) {
		return err
	}
	return nil
}

// ExitRules lists the rules of PutExitRule.
func (c *Netlink) ExitRules() (out []ExitRule, err error) {
	rules, err := dump(func() ([]netlink.Rule, error) { return c.h.RuleList(netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list rules: %w", err)
	}
	for _, r := range rules {
		if r.Protocol != exitProtocol {
			continue
		}
		ours := ExitRule{V6: r.Family == netlink.FAMILY_V6, Priority: r.Priority, Table: uint32(r.Table), Mark: r.Mark, Device: r.IifName, To: prefix(r.Dst)}
		if r.Mask != nil {
			ours.Mask = *r.Mask
		}
		out = append(out, ours)
	}
	return out, nil
}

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
