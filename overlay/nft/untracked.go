package nft

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
)

// TunnelTable has the rules of PutTunnel. It is separate from Table, which is replaced with every new subnet,
// and exists only for the containers' IP versions.
const TunnelTable = "meshd_tunnel"

// PutTunnel exempts the tunnel's packets from and to this node's address from connection tracking. It replaces
// an earlier call. The UDP source port differs for each connection inside the tunnel (RFC 7348), so that each
// connection would take two entries of the table. The destination port is the tunnel's in both directions.
// Packets that the node forwards for others are not affected.
//
// It also drops packets to other nodes' tunnel ports that a container of the engine sends with a node's
// address, see spoofing.go.
func PutTunnel(local netip.AddrPort) error {
	if putTunnel(local, true) == nil {
		return nil
	}
	return putTunnel(local, false) // the kernel may lack the fib expression
}

func putTunnel(local netip.AddrPort, fib bool) error {
	return replaceTables(TunnelTable, func(c *nftables.Conn) {
		t := c.AddTable(&nftables.Table{Name: TunnelTable, Family: family(local.Addr().Is6())})
		in, out := addRaw(c, t)
		own := netip.PrefixFrom(local.Addr(), local.Addr().BitLen())
		comment := userdata.AppendString(nil, userdata.TypeComment, local.String())
		c.AddRule(&nftables.Rule{
			Table: t, Chain: in, UserData: comment,
			Exprs: untracked(destinationPort, local.Port(), within(own, destination4, destination6)),
		})
		c.AddRule(&nftables.Rule{
			Table: t, Chain: out, UserData: comment,
			Exprs: untracked(destinationPort, local.Port(), within(own, source4, source6)),
		})
		addSpoofing(c, t, own, local.Port(), comment, fib)
	})
}

// DeleteTunnel removes the rules of PutTunnel. Missing rules are no error.
func DeleteTunnel() error { return replaceTables(TunnelTable, func(*nftables.Conn) {}) }

// Tunnel returns the address that PutTunnel was last called with. It is invalid if the rules are missing or
// differ from what PutTunnel creates.
func Tunnel() (netip.AddrPort, error) {
	c, err := nftables.New()
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("nftables: %w", err)
	}
	var found []string
	for _, v6 := range []bool{false, true} {
		table, err := find(c, TunnelTable, family(v6))
		if err != nil {
			return netip.AddrPort{}, err
		}
		for _, chain := range []string{rawIn, rawOut, spoofedMasqueraded} {
			if table == nil {
				continue
			}
			rules, _ := c.GetRules(table, &nftables.Chain{Name: chain, Table: table}) // a missing chain has no rules
			for _, r := range rules {
				comment := commentIn(r.UserData)
				found = append(found, comment)
			}
		}
	}
	if len(found) != 3 || found[0] != found[1] || found[0] != found[2] {
		return netip.AddrPort{}, nil
	}
	local, _ := netip.ParseAddrPort(found[0]) // invalid for a rule of another program
	return local, nil
}

// untracked: udp dport <port> <conditions> notrack; or sport.
func untracked(offset uint32, port uint16, conditions ...[]expr.Any) []expr.Any {
	exprs := udpPort(offset, port)
	for _, c := range conditions {
		exprs = append(exprs, c...)
	}
	return append(exprs, &expr.Notrack{})
}
