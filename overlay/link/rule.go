package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Rule is a routing rule of the node. Without a Table it drops packets. Conditions with a zero value match all packets.
type Rule struct {
	V6         bool
	Priority   int
	Table      uint32
	Mark, Mask uint32
	// Device is where the packet has arrived.
	Device   string
	From, To netip.Prefix
}

// The priorities of the rules of the driver bridge. Subnets come before marks, so that packets to containers of this node are delivered
// first. Errors come after the kernel's own rules.
const subnetPriority, markPriority, errorsPriority = 0x6d, 0x6e, 32768 + Table

// SubnetRule routes the packets between two subnets by Table. from may be unset.
func SubnetRule(from, to netip.Prefix) Rule {
	return Rule{V6: to.Addr().Is6(), Priority: subnetPriority, Table: Table, From: from, To: to}
}

// MarkRule routes the packets with a mark by the table with the mark's number.
func MarkRule(v6 bool, mark uint32) Rule {
	return Rule{V6: v6, Priority: markPriority, Table: mark, Mark: mark, Mask: ^uint32(0)}
}

// ErrorsRule routes the node's own ICMP packets by Table if they have no other route. The kernel makes an ICMP error only if it has a
// route for it, and looks that up without a source address.
func ErrorsRule(v6 bool) Rule {
	return Rule{V6: v6, Priority: errorsPriority, Table: Table, Device: "lo"}
}

// ForEgress reports whether the rule is for fixed outgoing addresses. Those have all other priorities.
func (r Rule) ForEgress() bool {
	return r.Priority != subnetPriority && r.Priority != markPriority && r.Priority != errorsPriority
}

// protocol identifies our rules. Each kind has its own, so that a release that does not know the kind ignores it after a downgrade.
func (r Rule) protocol() uint8 {
	switch {
	case r.ForEgress():
		return uint8(routeProtocol + 8)
	case r.Priority == errorsPriority:
		return uint8(routeProtocol + 2)
	case r.To.IsValid():
		return uint8(routeProtocol + 1)
	}
	return uint8(routeProtocol)
}

func (r Rule) netlink() *netlink.Rule {
	out := netlink.NewRule()
	out.Family, out.Table, out.Priority, out.Protocol, out.IifName = netlink.FAMILY_V4, int(r.Table), r.Priority, r.protocol(), r.Device
	if r.V6 {
		out.Family = netlink.FAMILY_V6
	}
	if r.From.IsValid() {
		out.Src = ipNet(r.From)
	}
	if r.To.IsValid() {
		out.Dst = ipNet(r.To)
	}
	if r.Mask != 0 {
		out.Mark, out.Mask = r.Mark, &r.Mask
	}
	if r.Table == 0 {
		out.Type = unix.FR_ACT_BLACKHOLE
	}
	return out
}

// addErrorsRule adds an ErrorsRule. The library (v1.3.1) writes the IP protocol with four bytes instead of one, which the kernel warns of.
func addErrorsRule(r Rule) error {
	header, icmp := unix.RtMsg{Family: unix.AF_INET, Table: Table, Type: unix.FR_ACT_TO_TBL}, uint8(unix.IPPROTO_ICMP)
	if r.V6 {
		header.Family, icmp = unix.AF_INET6, unix.IPPROTO_ICMPV6
	}
	req := nl.NewNetlinkRequest(unix.RTM_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK)
	req.AddData(&nl.RtMsg{RtMsg: header}) // struct fib_rule_hdr has the same layout
	req.AddData(nl.NewRtAttr(unix.FRA_PRIORITY, nl.Uint32Attr(errorsPriority)))
	req.AddData(nl.NewRtAttr(unix.FRA_IIFNAME, nl.ZeroTerminated(r.Device)))
	req.AddData(nl.NewRtAttr(unix.FRA_IP_PROTO, nl.Uint8Attr(icmp)))
	req.AddData(nl.NewRtAttr(unix.FRA_PROTOCOL, nl.Uint8Attr(r.protocol())))
	_, err := req.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// PutRule adds a rule. An existing rule is no error.
func (c *Netlink) PutRule(r Rule) (err error) {
	if r.Priority == errorsPriority {
		err = addErrorsRule(r)
	} else {
		err = c.h.RuleAdd(r.netlink())
	}
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("rule for table %d: %w", r.Table, err)
	}
	return nil
}

// DeleteRule removes a rule. A missing rule is no error.
func (c *Netlink) DeleteRule(r Rule) error {
	if err := c.h.RuleDel(r.netlink()); err != nil && !missing(err) {
		return fmt.Errorf("delete rule for table %d: %w", r.Table, err)
	}
	return nil
}

// Rules lists our rules.
func (c *Netlink) Rules() (out []Rule, err error) {
	rules, err := dump(func() ([]netlink.Rule, error) { return c.h.RuleList(netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list rules: %w", err)
	}
	for _, r := range rules {
		ours := Rule{
			V6: r.Family == netlink.FAMILY_V6, Priority: r.Priority, Table: uint32(r.Table), Mark: r.Mark,
			Device: r.IifName, From: prefix(r.Src), To: prefix(r.Dst),
		}
		if r.Mask != nil {
			ours.Mask = *r.Mask
		}
		if r.Protocol == ours.protocol() && (ours.ForEgress() || ours.Table == cmp.Or(r.Mark, Table)) {
			out = append(out, ours)
		}
	}
	return out, nil
}

// WatchRules calls changed when it has subscribed, and whenever routing rules change. systemd-networkd deletes those of other programs
// when it starts. WatchRules returns when ctx ends or netlink refuses.
func WatchRules(ctx context.Context, changed func()) error {
	s, err := nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_RULE)
	if err != nil {
		return fmt.Errorf("watch routing rules: %w", err)
	}
	defer s.Close()
	defer context.AfterFunc(ctx, s.Close)()
	for err == nil {
		changed()
		_, _, err = s.Receive()
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("watch routing rules: %w", err)
}
