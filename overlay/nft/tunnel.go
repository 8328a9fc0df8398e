package nft

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// TunnelTable has the rules of PutTunnel. It is separate from Table, which is replaced with every new subnet,
// and exists only for the containers' IP versions.
const TunnelTable = "meshd_tunnel"

// These chains prevent containers on the engine's own networks from impersonating a node: nodes accept
// tunnelled packets from each other's addresses. Packets of our own containers are checked where they enter
// the node.
const (
	// spoofedMasqueraded runs after the engine's masquerading, which gives a packet this node's address. The node's
	// own packets are untracked, so they do not count as translated.
	spoofedMasqueraded = "posing_masked"
	// spoofedForged drops packets with another node's source address that arrived from elsewhere.
	spoofedForged = "posing_forged"
)

// PutTunnel exempts the tunnel's packets from and to this node's address from connection tracking. It replaces
// an earlier call. The UDP source port differs for each connection inside the tunnel (RFC 7348), so that each
// connection would take two entries of the table. The destination port is the tunnel's in both directions.
// Packets that the node forwards for others are not affected.
//
// It also drops packets to other nodes' tunnel ports that a container of the engine sends with a node's
// address.
func PutTunnel(local netip.AddrPort) error {
	if putTunnel(local, true) == nil {
		return nil
	}
	return putTunnel(local, false) // the kernel may lack the fib expression
}

func putTunnel(local netip.AddrPort, fib bool) error {
	return table.Replace(TunnelTable, func(c *nftables.Conn) {
		t := c.AddTable(&nftables.Table{Name: TunnelTable, Family: table.Family(local.Addr().Is6())})
		in, out := addRaw(c, t)
		own := netip.PrefixFrom(local.Addr(), local.Addr().BitLen())
		comment, toTunnel, notrack := local.String(), rule.UDPPort(rule.DestinationPort, local.Port()), []expr.Any{&expr.Notrack{}}
		table.AddRule(c, in, comment, toTunnel, rule.Within(own, rule.Destination), notrack)
		table.AddRule(c, out, comment, toTunnel, rule.Within(own, rule.Source), notrack)
		masqueraded := table.AddBase(c, t, spoofedMasqueraded, nftables.ChainTypeFilter, nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource+1)
		table.AddRule(c, masqueraded, comment, toTunnel, rule.Within(own, rule.Source), rule.SourceTranslated(), rule.Drop())
		if fib {
			forged := table.AddBase(c, t, spoofedForged, nftables.ChainTypeFilter, nftables.ChainHookForward, *nftables.ChainPriorityFilter)
			table.AddRule(c, forged, comment, toTunnel, rule.ReversePath(expr.CmpOpEq), rule.Drop())
		}
	}, table.IPv4, table.IPv6)
}

// DeleteTunnel removes the rules of PutTunnel. Missing rules are no error.
func DeleteTunnel() error { return table.Delete(TunnelTable, table.IPv4, table.IPv6) }

// Tunnel returns the address that PutTunnel was last called with. It is invalid if the rules are missing or
// differ from what PutTunnel creates.
func Tunnel() (netip.AddrPort, error) {
	var found []string
	for _, v6 := range []bool{false, true} {
		comments, err := table.Comments(TunnelTable, table.Family(v6), rawIn, rawOut, spoofedMasqueraded)
		if err != nil {
			return netip.AddrPort{}, err
		}
		found = append(found, slices.Concat(comments...)...)
	}
	if len(found) != 3 || found[0] != found[1] || found[0] != found[2] {
		return netip.AddrPort{}, nil
	}
	local, _ := netip.ParseAddrPort(found[0]) // invalid for a rule of another program
	return local, nil
}

// The chains before connection tracking, for received packets and for those that the node sends.
const (
	rawIn  = "raw_in"
	rawOut = "raw_out"
)

// addRaw creates the two chains before connection tracking.
func addRaw(c *nftables.Conn, t *nftables.Table) (in, out *nftables.Chain) {
	return table.AddBase(c, t, rawIn, nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityRaw),
		table.AddBase(c, t, rawOut, nftables.ChainTypeFilter, nftables.ChainHookOutput, *nftables.ChainPriorityRaw)
}
