package firewall

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/policy"
)

// This file reads which destination ports a rule of another program names.

// The offsets of the protocol in the IP headers.
const protocol4, protocol6 = 9, 6

// portsOf returns the destination ports of TCP and UDP that a rule of nftables names.
func portsOf(c *nftables.Conn, r *nftables.Rule) []policy.Ports {
	var ranges []policy.Ports
	var protocol policy.Protocol
	var loaded expr.Any
	for _, e := range r.Exprs {
		switch e := e.(type) {
		case *expr.Payload, *expr.Meta, *expr.Ct:
			loaded = e
		case *expr.Match:
			ranges = append(ranges, matchedPorts(e)...)
		case *expr.Cmp:
			if isProtocol(loaded) && e.Op == expr.CmpOpEq {
				protocol = policy.Protocol(e.Data[0])
			}
		}
		if p, ok := loaded.(*expr.Payload); ok && p.Base == expr.PayloadBaseTransportHeader && p.Offset == rule.DestinationPort && p.Len == 2 {
			ranges = comparedPorts(c, r.Table, e, ranges)
		}
	}
	return withProtocol(ranges, protocol)
}

func isProtocol(load expr.Any) bool {
	switch e := load.(type) {
	case *expr.Meta:
		return e.Key == expr.MetaKeyL4PROTO
	case *expr.Payload:
		return e.Base == expr.PayloadBaseNetworkHeader && e.Len == 1 && (e.Offset == protocol4 || e.Offset == protocol6)
	}
	return false
}

// withProtocol completes ranges. A rule without a protocol is for both.
func withProtocol(ranges []policy.Ports, protocol policy.Protocol) (out []policy.Ports) {
	for _, r := range ranges {
		for _, r.Protocol = range []policy.Protocol{policy.TCP, policy.UDP} {
			if protocol == 0 || protocol == r.Protocol {
				out = append(out, r)
			}
		}
	}
	return out
}

// comparedPorts adds the ports with which an expression compares the destination port. A range may take two expressions.
func comparedPorts(c *nftables.Conn, t *nftables.Table, e expr.Any, ranges []policy.Ports) []policy.Ports {
	number := binary.BigEndian.Uint16
	switch e := e.(type) {
	case *expr.Cmp:
		switch last := len(ranges) - 1; {
		case e.Op == expr.CmpOpEq:
			return append(ranges, policy.Port(0, number(e.Data)))
		case e.Op == expr.CmpOpGte:
			return append(ranges, policy.Ports{First: number(e.Data), Last: math.MaxUint16})
		case e.Op == expr.CmpOpLte && last >= 0:
			ranges[last].Last = number(e.Data)
		}
	case *expr.Range:
		if e.Op == expr.CmpOpEq {
			return append(ranges, policy.Ports{First: number(e.FromData), Last: number(e.ToData)})
		}
	case *expr.Lookup:
		if !e.Invert {
			return append(ranges, portsInSet(c, t, e.SetName)...)
		}
	}
	return ranges
}

func portsInSet(c *nftables.Conn, t *nftables.Table, name string) (ranges []policy.Ports) {
	all, _ := c.GetSetElements(&nftables.Set{Table: t, Name: name}) // the set may be gone
	all = slices.DeleteFunc(all, func(e nftables.SetElement) bool { return len(e.Key) != 2 })
	intervals := slices.ContainsFunc(all, func(e nftables.SetElement) bool { return e.IntervalEnd })
	slices.SortFunc(all, func(a, b nftables.SetElement) int {
		if order := bytes.Compare(a.Key, b.Key); order != 0 || a.IntervalEnd == b.IntervalEnd {
			return order
		} else if a.IntervalEnd {
			return -1
		}
		return 1
	})
	for _, e := range all {
		switch port := binary.BigEndian.Uint16(e.Key); {
		case !intervals:
			ranges = append(ranges, policy.Port(0, port))
		case !e.IntervalEnd:
			ranges = append(ranges, policy.Ports{First: port, Last: math.MaxUint16})
		case len(ranges) > 0:
			ranges[len(ranges)-1].Last = port - 1
		}
	}
	return ranges
}

// matchedPorts returns the ports that an extension of iptables names.
func matchedPorts(m *expr.Match) (ranges []policy.Ports) {
	add := func(ports [2]uint16) {
		if ports != [2]uint16{0, math.MaxUint16} {
			ranges = append(ranges, policy.Ports{First: ports[0], Last: ports[1]})
		}
	}
	switch info := m.Info.(type) {
	case *xt.Tcp:
		add(info.DstPorts)
	case *xt.Udp:
		add(info.DstPorts)
	case *xt.Unknown:
		// struct xt_multiport_v1 of linux/netfilter/xt_multiport.h has flags, a count, 15 ports, and for each whether it begins a range.
		const source, ports, begins = 0, 2, 32
		for i, data := 0, *info; m.Name == "multiport" && len(data) > begins && data[0] != source && i < int(data[1]); i++ {
			first := binary.NativeEndian.Uint16(data[ports+2*i:])
			i += int(data[begins+i])
			add([2]uint16{first, binary.NativeEndian.Uint16(data[ports+2*i:])})
		}
	}
	return ranges
}

// legacyPorts is portsOf for a rule of iptables-legacy.
func legacyPorts(words []string) []policy.Ports {
	var ranges []policy.Ports
	var protocol policy.Protocol
	for i, word := range words[:max(0, len(words)-1)] {
		switch word {
		case "-p":
			protocol = map[string]policy.Protocol{"tcp": policy.TCP, "udp": policy.UDP}[words[i+1]]
		case "--dport", "--dports":
			for item := range strings.SplitSeq(words[i+1], ",") {
				from, to, _ := strings.Cut(item, ":")
				first, _ := strconv.ParseUint(from, 10, 16) // iptables prints numbers
				last, _ := strconv.ParseUint(to, 10, 16)
				ranges = append(ranges, policy.Ports{First: uint16(first), Last: uint16(max(first, last))})
			}
		}
	}
	return withProtocol(ranges, protocol)
}
