package bridge

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Range lets packets pass between a subnet and a range behind a router. They get a mark, which selects the network's routing table.
type Range struct {
	VNI            uint32
	Prefix, Subnet netip.Prefix
	// Device is the router's interface, if it is on this node.
	Device string
}

// The chains of EdgeTable for ranges, and the kind of rule whose arguments EdgeOf reads.
const (
	edgeFromRange = "from_range"
	edgeToRange   = "to_range"
	kindRange     = "range"
)

// RangesKey returns the list as one comparable value.
func RangesKey(list []Range) string {
	var items []string
	for _, r := range list {
		items = append(items, fmt.Sprintf("%d %s %s %s.", r.VNI, r.Prefix, r.Subnet, r.Device))
	}
	return strings.Join(items, ",")
}

func (e Edge) ranges() (out []Range) {
	for item := range strings.SplitSeq(e.Ranges, ",") {
		var r Range
		var prefix, subnet string
		_, err := fmt.Sscan(item, &r.VNI, &prefix, &subnet, &r.Device)
		if both := rule.Prefixes(prefix + " " + subnet); err == nil && len(both) == 2 {
			out = append(out, Range{r.VNI, both[0], both[1], strings.TrimSuffix(r.Device, ".")})
		}
	}
	return out
}

// rangeHooks returns the rules for ranges in a base chain.
func (e Edge) rangeHooks(chain string) (out []edgeRule) {
	add := func(in, kind, arg string, parts ...[]expr.Any) {
		if in == chain && e.Ranges != "" {
			out = append(out, edgeRule{chain, kind, arg, slices.Concat(parts...)})
		}
	}
	for _, device := range rule.OwnDevices() {
		add(edgeArrive, edgeFromRange, device, rule.From(device), rule.Jump(edgeFromRange))
		add(edgeArrive, edgeToRange, device, rule.From(device), rule.Jump(edgeToRange))
	}
	// A range may contain addresses of this node, with its published ports.
	add(edgeTunnel, "no-endpoint", "routed", rule.RoutedPacket(), rule.Drop())
	for _, s := range rule.Prefixes(e.Mesh) {
		add(edgeCross, "no-endpoint", "routed "+s.String(), rule.RoutedPacket(), rule.Inside(s, rule.Destination), rule.Drop())
	}
	add(edgeCross, "no-endpoint", "routed", rule.RoutedPacket(), rule.ToOthers(), rule.Drop())
	add(edgeSend, "refusal", "routed", rule.RoutedPacket(), rule.Related(), rule.Accept())
	add(edgeSend, "no-endpoint", "routed", rule.RoutedConnection(), rule.Drop()) // the node's own errors would go to a machine outside
	add(edgeLeave, "unmark", "routed", rule.RoutedPacket(), rule.PutMark(0))
	return out
}

// rangeRules returns the rules of both chains. They accept routed packets, and leave all others to the rules of edgeArrive.
func (e Edge) rangeRules() []edgeRule {
	fromRange, toRange := e.exceptions(edgeFromRange, rule.Source), e.exceptions(edgeToRange, rule.Destination)
	for _, r := range e.ranges() {
		peers, own := rule.From(rule.TunnelDevice+"\x00"), setAddrs4
		if slices.Contains(rule.Prefixes(e.Sealed), r.Subnet) {
			peers = rule.From(rule.WireGuardDevices)
		}
		if r.Prefix.Addr().Is6() {
			own = setAddrs6
		}
		pass := slices.Concat(rule.PutMark(wellknown.RangeMark|r.VNI), []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: rule.Register, SourceRegister: true}}, rule.Accept())
		in := slices.Concat(rule.Inside(r.Prefix, rule.Source), rule.Within(r.Subnet, rule.Destination))
		out := slices.Concat(rule.Inside(r.Prefix, rule.Destination), rule.Within(r.Subnet, rule.Source))
		router, arg := peers, RangesKey([]Range{r})
		if r.Device != "" {
			router = rule.From(r.Device + "\x00")
			toRange = append(toRange, edgeRule{edgeToRange, "peers", arg, slices.Concat(out, peers, pass)})
		}
		fromRange = append(fromRange, edgeRule{edgeFromRange, kindRange, arg, slices.Concat(in, router, pass)})
		toRange = append(toRange,
			edgeRule{edgeToRange, "others", arg, slices.Concat(out, notAllowed(own), rule.Return())},
			edgeRule{edgeToRange, "containers", arg, slices.Concat(out, pass)})
	}
	return append(fromRange, toRange...)
}

// exceptions returns rules for the addresses that are within a range, but never routed.
func (e Edge) exceptions(chain string, end rule.Addr) (out []edgeRule) {
	ranges := e.ranges()
	for _, s := range rule.Prefixes(e.Networks + " " + e.Mesh + " 224.0.0.0/3 ::/64 fe80::/10 ff00::/8") {
		if slices.ContainsFunc(ranges, func(r Range) bool { return r.Prefix.Overlaps(s) }) {
			out = append(out, edgeRule{chain, "except", s.String(), append(rule.Inside(s, end), rule.Return()...)})
		}
	}
	return out
}
