package nft

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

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
		if both := Prefixes(prefix + " " + subnet); err == nil && len(both) == 2 {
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
	for _, device := range ownDevices() {
		add(edgeArrive, edgeFromRange, device, from(device), jump(edgeFromRange))
		add(edgeArrive, edgeToRange, device, from(device), jump(edgeToRange))
	}
	// A range may contain addresses of this node, with its published ports.
	add(edgeTunnel, "no-endpoint", "routed", routedPacket(), drop())
	for _, s := range Prefixes(e.Mesh) {
		add(edgeCross, "no-endpoint", "routed "+s.String(), routedPacket(), inside(s, destination4, destination6), drop())
	}
	add(edgeCross, "no-endpoint", "routed", routedPacket(), toOthers(), drop())
	add(edgeSend, "refusal", "routed", routedPacket(), related(), accept())
	add(edgeSend, "no-endpoint", "routed", routedConnection(), drop()) // the node's own errors would go to a machine outside
	add(edgeLeave, "unmark", "routed", routedPacket(), putMark(0))
	return out
}

// rangeRules returns the rules of both chains. They accept routed packets, and leave all others to the rules of edgeArrive.
func (e Edge) rangeRules() []edgeRule {
	fromRange, toRange := e.exceptions(edgeFromRange, source4, source6), e.exceptions(edgeToRange, destination4, destination6)
	for _, r := range e.ranges() {
		peers, own := from(tunnelDevice+"\x00"), setAddrs4
		if slices.Contains(Prefixes(e.Sealed), r.Subnet) {
			peers = from(wireGuardDevices)
		}
		if r.Prefix.Addr().Is6() {
			own = setAddrs6
		}
		pass := slices.Concat(putMark(wellknown.RangeMark|r.VNI), []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: register, SourceRegister: true}}, accept())
		in := slices.Concat(inside(r.Prefix, source4, source6), within(r.Subnet, destination4, destination6))
		out := slices.Concat(inside(r.Prefix, destination4, destination6), within(r.Subnet, source4, source6))
		router, arg := peers, RangesKey([]Range{r})
		if r.Device != "" {
			router = from(r.Device + "\x00")
			toRange = append(toRange, edgeRule{edgeToRange, "peers", arg, slices.Concat(out, peers, pass)})
		}
		fromRange = append(fromRange, edgeRule{edgeFromRange, kindRange, arg, slices.Concat(in, router, pass)})
		toRange = append(toRange,
			edgeRule{edgeToRange, "others", arg, slices.Concat(out, notAllowed(own), back())},
			edgeRule{edgeToRange, "containers", arg, slices.Concat(out, pass)})
	}
	return append(fromRange, toRange...)
}

// exceptions returns rules for the addresses that are within a range, but never routed.
func (e Edge) exceptions(chain string, offset4, offset6 uint32) (out []edgeRule) {
	ranges := e.ranges()
	for _, s := range Prefixes(e.Networks + " " + e.Mesh + " 224.0.0.0/3 ::/64 fe80::/10 ff00::/8") {
		if slices.ContainsFunc(ranges, func(r Range) bool { return r.Prefix.Overlaps(s) }) {
			out = append(out, edgeRule{chain, "except", s.String(), append(inside(s, offset4, offset6), back()...)})
		}
	}
	return out
}

// putMark: meta mark set <mark>. The mark stays in the register.
func putMark(mark uint32) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: register, Data: binaryutil.NativeEndian.PutUint32(mark)},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register, SourceRegister: true},
	}
}

// routedPacket and routedConnection match the mark of any range, unroutedPacket all other marks, and routedOn that of one network.
func routedPacket() []expr.Any { return packetMark(0xff000000, expr.CmpOpEq, wellknown.RangeMark) }

func routedConnection() []expr.Any {
	return append([]expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: register}}, masked(0xff000000, expr.CmpOpEq, wellknown.RangeMark)...)
}

func unroutedPacket() []expr.Any { return packetMark(0xff000000, expr.CmpOpNeq, wellknown.RangeMark) }

func routedOn(vni uint32) []expr.Any {
	return packetMark(0xffffffff, expr.CmpOpEq, wellknown.RangeMark|vni)
}

func packetMark(mask uint32, op expr.CmpOp, value uint32) []expr.Any {
	return append([]expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: register}}, masked(mask, op, value)...)
}
