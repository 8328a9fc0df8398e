package nft

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
)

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

func addSpoofing(c *nftables.Conn, t *nftables.Table, own netip.Prefix, port uint16, comment []byte, fib bool) {
	behindNAT := *nftables.ChainPriorityNATSource + 1
	masked := c.AddChain(&nftables.Chain{
		Name: spoofedMasqueraded, Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookPostrouting, Priority: &behindNAT,
	})
	exprs := append(udpPort(destinationPort, port), within(own, source4, source6)...)
	exprs = append(exprs, &expr.Ct{Key: expr.CtKeySTATUS, Register: register})
	c.AddRule(&nftables.Rule{Table: t, Chain: masked, UserData: comment, Exprs: append(append(exprs, anyOf(statusSNAT, expr.CmpOpNeq)...), drop()...)})
	if !fib {
		return
	}
	forged := c.AddChain(&nftables.Chain{
		Name: spoofedForged, Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter,
	})
	exprs = append(udpPort(destinationPort, port),
		// fib saddr . iif oif 0: an answer would not leave through the device that the packet arrived on.
		&expr.Fib{Register: register, ResultOIF: true, FlagSADDR: true, FlagIIF: true},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: binaryutil.NativeEndian.PutUint32(0)})
	c.AddRule(&nftables.Rule{Table: t, Chain: forged, UserData: comment, Exprs: append(exprs, drop()...)})
}
