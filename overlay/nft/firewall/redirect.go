package firewall

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftbatch"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// This file lets the host's REDIRECT and DNAT rules lead to published ports. They apply after the load balancer has seen a packet.
//
// A translated packet that finds no socket at the end of the input hook goes to lo, as in admit.go. If no service has the port either, the
// kernel refuses it there. Connection tracking remembers a translation only if the first packet leaves that hook. So this one is not
// dropped, but gets a loopback address as its source, to which the kernel's refusal then goes.
//
// The load balancer marks the responses, and sends them to lo as well. They pass connection tracking, get the address and the port that
// the client has called, and leave like packets of the node. Those for a container on a bridge do not get that far: the engine's rules in
// the table raw drop what arrives for it on another device.

// RedirectTable has the rules.
const RedirectTable = "meshd_redirect"

const (
	// redirectedMark is REDIRECTED_MARK of ipvs/ebpf/bpf/answer.h.
	redirectedMark = 0x6d726564
	// redirectedIndex is REDIRECTED_IFINDEX of ipvs/ebpf/bpf/desired.h. It stands for the device on which a request has arrived.
	redirectedIndex = 0x7fffff
	// redirectComment changes whenever the rules do, so that those of another version are replaced.
	redirectComment = "redirected ports, 1"
	// The chains that the kernel calls, and those that they go to.
	redirectIn, redirectBack, redirectOut = "input", "prerouting", "output"
	requestChain, restoreChain, sendChain = "request", "restore", "send"
)

// CanRedirect reports whether this kernel supports PutRedirect. It leaves nothing behind.
func CanRedirect() bool { return table.Try(RedirectTable, addRedirect, table.IPv4, table.IPv6) == nil }

// PutRedirect replaces the table of one IP version.
func PutRedirect(v6 bool) error { return table.Put(RedirectTable, table.Family(v6), addRedirect) }

// DeleteRedirect removes the table. A missing table is no error.
func DeleteRedirect(v6 bool) error { return table.Delete(RedirectTable, table.Family(v6)) }

// Redirects reports whether the table is as PutRedirect creates it.
func Redirects(v6 bool) (bool, error) {
	return table.EachHas(RedirectTable, table.Family(v6), redirectComment, redirectIn, redirectBack, redirectOut, sendChain)
}

func addRedirect(c *nftables.Conn, t *nftables.Table) {
	add := func(chain *nftables.Chain, parts ...[]expr.Any) { table.AddRule(c, chain, redirectComment, parts...) }
	v6 := t.Family == table.IPv6
	request := c.AddChain(&nftables.Chain{Name: requestChain, Table: t})
	for _, r := range requestRules(v6) {
		add(request, r)
	}
	// With br_netfilter, a packet is translated before the load balancer sees it. So this chain comes before that of admit.go.
	add(table.AddBase(c, t, redirectIn, nftables.ChainTypeFilter, nftables.ChainHookInput, last-1),
		rule.Translated(), rule.Direction(rule.Original), rule.NotFromLoopback(), rule.GoTo(requestChain))

	restore, send := c.AddChain(&nftables.Chain{Name: restoreChain, Table: t}), c.AddChain(&nftables.Chain{Name: sendChain, Table: t})
	add(restore, restoreSource(v6, unix.IPPROTO_TCP))
	add(restore, restoreSource(v6, unix.IPPROTO_UDP))
	add(restore, rule.Discard())
	add(send, rule.ByLoopback(v6)) // the library cannot read the former rules, so this one shows that they are there
	marked := rule.MarkIs(^uint32(0), expr.CmpOpEq, redirectedMark)
	add(table.AddBase(c, t, redirectBack, nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityConntrack+1),
		marked, rule.GoTo(restoreChain))
	add(table.AddBase(c, t, redirectOut, nftables.ChainTypeRoute, nftables.ChainHookOutput, *nftables.ChainPriorityRaw-1),
		marked, rule.PutMark(0)) // the kernel then looks up the route again
}

// requestRules returns the rules for a packet whose destination was translated to an address of the node.
func requestRules(v6 bool) [][]expr.Any {
	otherThan := func(protocol byte) []expr.Any { // ICMP errors have the protocol of their connection
		return []expr.Any{
			&expr.Ct{Key: expr.CtKeyPROTOCOL, Register: rule.Register},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: rule.Register, Data: []byte{protocol}},
		}
	}
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if v6 {
		loopback = netip.IPv6Loopback()
	}
	return [][]expr.Any{
		slices.Concat(hasSocket(), rule.Accept()),
		slices.Concat(otherThan(unix.IPPROTO_TCP), otherThan(unix.IPPROTO_UDP), rule.Accept()),
		slices.Concat(rule.PutPriority(admitMark|redirectedIndex), rule.CopyToLoopback(v6), rule.PutPriority(0)),
		slices.Concat(rule.Confirmed(), rule.Discard()),
		rule.SetAddr(loopback, rule.Source),
	}
}

// restoreSource: ip saddr set ct original ip daddr <protocol> sport set ct original proto-dst goto send.
// ICMP errors would need changes in what they quote, so they do not reach the client.
func restoreSource(v6 bool, protocol byte) []expr.Any {
	return slices.Concat(rule.Protocol(protocol), []expr.Any{
		&expr.Ct{Key: expr.CtKeyDST, Direction: rule.Original, Register: rule.Register}, rule.WriteAddr(v6, rule.Source),
		&expr.Ct{Key: expr.CtKeyPROTODST, Direction: rule.Original, Register: rule.Register},
		&expr.Payload{
			OperationType: expr.PayloadWrite, SourceRegister: rule.Register, Base: expr.PayloadBaseTransportHeader,
			Offset: rule.SourcePort, Len: 2, CsumType: nftbatch.CsumOnlyFlags, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR,
		},
	}, rule.GoTo(sendChain))
}
