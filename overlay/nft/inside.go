package nft

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// InsideTable guards the addresses that nodes have inside WireGuard:
//
//   - Only peers reach this node's address, and only at the ports of the tunnel and of gossip. A machine at home must not get open to
//     the whole cluster by joining it.
//   - Packets for a peer's address are not forwarded, and never take the default route while their device is missing.
const InsideTable = "meshd_inside"

// Inside is the configuration of InsideTable's rules.
type Inside struct {
	// Addr is this node's address.
	Addr netip.Addr
	// Tunnel and Gossip are the ports.
	Tunnel, Gossip uint16
}

// insideFormat is the format of the comment of each rule.
const insideFormat = "inside %s %d %d"

type insideChain struct {
	name     string
	hook     *nftables.ChainHook
	priority nftables.ChainPriority
	rules    [][]expr.Any
}

func (in Inside) chains() []insideChain {
	all := slices.Concat[[]expr.Any]
	wg, others := rule.From(rule.WireGuardDevices), rule.NotFrom(rule.WireGuardDevices)
	own := rule.Within(netip.PrefixFrom(in.Addr, in.Addr.BitLen()), rule.Destination)
	toInside, fromInside := rule.Within(wellknown.InsidePrefix(), rule.Destination), rule.Within(wellknown.InsidePrefix(), rule.Source)
	astray := all(toInside, rule.Meta(expr.MetaKeyOIFNAME, expr.CmpOpNeq, []byte(rule.WireGuardDevices)), rule.NotToLoopback())
	tunnel, notrack := rule.UDPPort(rule.DestinationPort, in.Tunnel), []expr.Any{&expr.Notrack{}}

	var ports, leave [][]expr.Any
	for _, port := range [][]expr.Any{
		tunnel, rule.UDPPort(rule.DestinationPort, in.Gossip), rule.PortOf(unix.IPPROTO_TCP, rule.DestinationPort, in.Gossip),
	} {
		ports, leave = append(ports, all(own, port, rule.Accept())), append(leave, all(astray, port, rule.Drop()))
	}
	ports = append(ports, all(own, rule.Direction(rule.Reply), rule.Accept()), all(own, wg, rule.Drop()))
	return []insideChain{
		// It precedes reassembly, which would join forged fragments with real ones.
		{"arrive", nftables.ChainHookPrerouting, *nftables.ChainPriorityConntrackDefrag - 1, [][]expr.Any{
			all(own, others, rule.NotFromLoopback(), rule.Drop()),
		}},
		{rawIn, nftables.ChainHookPrerouting, *nftables.ChainPriorityRaw, [][]expr.Any{
			all(fromInside, tunnel, others, rule.Drop()), all(own, tunnel, notrack),
		}},
		{rawOut, nftables.ChainHookOutput, *nftables.ChainPriorityRaw, [][]expr.Any{all(toInside, tunnel, notrack)}},
		{"ports", nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle, ports},
		{"cross", nftables.ChainHookForward, *nftables.ChainPriorityFilter, [][]expr.Any{
			all(toInside, rule.To(rule.WireGuardDevices), rule.Drop()),
		}},
		{"leave", nftables.ChainHookPostrouting, *nftables.ChainPriorityFilter, leave},
	}
}

// PutInside replaces the table.
func PutInside(in Inside) error {
	comment := fmt.Sprintf(insideFormat, in.Addr, in.Tunnel, in.Gossip)
	return table.Put(InsideTable, table.IPv4, func(c *nftables.Conn, t *nftables.Table) {
		for _, ch := range in.chains() {
			base := table.AddBase(c, t, ch.name, nftables.ChainTypeFilter, ch.hook, ch.priority)
			for _, r := range ch.rules {
				table.AddRule(c, base, comment, r)
			}
		}
	})
}

// DeleteInside removes the table. A missing table is no error.
func DeleteInside() error { return table.Delete(InsideTable, table.IPv4) }

// InsideOf returns what PutInside was last called with, and whether the table exists. in is zero if a rule is missing or was added.
func InsideOf() (in Inside, there bool, err error) {
	chains := Inside{Addr: netip.IPv4Unspecified()}.chains()
	var names []string
	for _, ch := range chains {
		names = append(names, ch.name)
	}
	found, err := table.Comments(InsideTable, table.IPv4, names...)
	if !slices.EqualFunc(found, chains, func(comments []string, ch insideChain) bool { return len(comments) == len(ch.rules) }) {
		return in, found != nil, err
	}
	var addr string
	_, _ = fmt.Sscanf(found[0][0], insideFormat, &addr, &in.Tunnel, &in.Gossip)
	in.Addr, _ = netip.ParseAddr(addr) // invalid for a rule of another program
	return in, true, nil
}
