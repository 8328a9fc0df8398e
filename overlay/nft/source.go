package nft

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// SourceTable gives packets to other nodes the address that this node advertises, if their sender cannot choose it. WireGuard has
// no such setting, and eBPF programs cannot set the tunnel's source before Linux 5.19.
//
// The rules rewrite each packet before connection tracking. With SNAT, a peer's packets to the same ports would be another connection.
const SourceTable = "meshd_source"

const sourceChain = "output"

// Sender is the configuration of SourceTable's rules.
type Sender struct {
	Addr netip.Addr
	// Tunnel is the tunnel's UDP port.
	Tunnel uint16
	// WireGuard are the UDP ports of this node's WireGuard devices, or zero.
	WireGuard [2]uint16
}

// senderFormat is the format of the comment of each rule. It changes whenever the rules do, so that old ones are replaced.
const senderFormat = "source %s %d %d %d"

// matches returns what each rule matches. The tunnel has no rule for IPv6, since nftables cannot update the
// checksum of an outer packet whose inner checksum is left to the network card.
func (s Sender) matches() (out [][]expr.Any) {
	if s.Addr.Is4() {
		out = append(out, append(rule.UDPPort(rule.DestinationPort, s.Tunnel), rule.NotWithin(wellknown.InsidePrefix(), rule.Destination)...))
	}
	for _, port := range s.WireGuard {
		if port != 0 {
			out = append(out, rule.UDPPort(rule.SourcePort, port))
		}
	}
	return out
}

// Empty reports whether s needs no rule.
func (s Sender) Empty() bool { return len(s.matches()) == 0 }

// PutSender replaces the table's rules.
func PutSender(s Sender) error {
	// The kernel looks up the route again if a chain of this type changes the source.
	chain := &nftables.Chain{
		Name: sourceChain, Table: &nftables.Table{Name: SourceTable, Family: table.Family(s.Addr.Is6())},
		Type: nftables.ChainTypeRoute, Hooknum: nftables.ChainHookOutput, Priority: new(*nftables.ChainPriorityRaw - 1),
	}
	comment := fmt.Sprintf(senderFormat, s.Addr, s.Tunnel, s.WireGuard[0], s.WireGuard[1])
	return table.Change("table "+SourceTable, func(c *nftables.Conn) error {
		c.AddTable(chain.Table)
		c.FlushChain(c.AddChain(chain))
		for _, match := range s.matches() {
			table.AddRule(c, chain, comment, match, setSource(s.Addr))
		}
		return table.Remove(c, SourceTable, table.Family(!s.Addr.Is6()))
	})
}

// DeleteSender removes the table. A missing table is no error.
func DeleteSender() error { return table.Delete(SourceTable, table.IPv4, table.IPv6) }

// SenderOf returns what PutSender was last called with, and whether the table exists. s is zero if the rules differ from what PutSender creates.
func SenderOf() (s Sender, there bool, err error) {
	var rules []string
	for _, v6 := range []bool{false, true} {
		found, err := table.Comments(SourceTable, table.Family(v6), sourceChain)
		if err != nil {
			return s, false, err
		}
		if found != nil {
			rules, there = append(rules, found[0]...), true
		}
	}
	if len(rules) == 0 {
		return s, there, nil
	}
	var addr string
	_, _ = fmt.Sscanf(rules[0], senderFormat, &addr, &s.Tunnel, &s.WireGuard[0], &s.WireGuard[1])
	if s.Addr, _ = netip.ParseAddr(addr); len(rules) != len(s.matches()) { // also for a rule of another program
		s = Sender{}
	}
	return s, there, nil
}

// setSource: ip saddr != <a> ip saddr set <a>; ip6 for IPv6.
func setSource(a netip.Addr) []expr.Any {
	other := rule.NotWithin(netip.PrefixFrom(a, a.BitLen()), rule.Source)
	return append(other, rule.SetAddr(a, rule.Source)...)
}
