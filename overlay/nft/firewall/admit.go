package firewall

import (
	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// This file lets the host's packet filter decide about published ports. The load balancer runs before the
// filter (tc comes before netfilter). It passes the first packet of a connection on as if it were for a
// process of the node, with a mark in the packet's priority, so that all rules for the node's own ports apply
// to it. A packet that reaches the end of the input hook matches our rule, which sends a copy through lo (nft's
// dup) and drops the packet. The load balancer takes the copy there.
//
// The mark is in the priority because other programs use packet marks, and rules that restore packet marks
// from connections would overwrite it.
//
// Rules that forward the same port elsewhere, such as Docker's, must not apply to these packets, or they would
// never reach the input hook. The kernel translates a connection only once, so our chains come first and translate
// its address to itself. For connections of the node's own processes, the load balancer marks the socket.
//
// A UDP socket of the node may have a port that is also published. Only connection tracking knows that a datagram responds to it. Such
// datagrams stay with the node, and those on lo get a priority that tells the load balancer so.

// AdmitTable has the rule. It is separate from nft.Table, which is replaced with every new subnet.
const AdmitTable = "meshd_input"

const (
	admitChain = "input"
	// keepIn and keepOut keep the destination of connections that arrive, and of those of the node's processes.
	keepIn         = "prerouting"
	keepOut        = "output"
	responsesChain = "responses"
	// These are ADMIT, FROM_NODE and TO_NODE of ipvs/ebpf/bpf/desired.h.
	admitMark, nodeMark, responseMark = 0x4d000000, 0x4e000000, 0x4f000000
	// last comes after every other chain of the hook.
	last = 1<<31 - 1
	// beforeNAT comes before the chains of other programs that translate destinations.
	beforeNAT = -101
)

// CanAdmit reports whether this kernel supports PutAdmit. It leaves nothing behind.
func CanAdmit() bool { return table.Try(AdmitTable, admitRules(nil), table.IPv4, table.IPv6) == nil }

// PutAdmit replaces the table of one IP version.
func PutAdmit(v6 bool) error {
	return trySocket(func(socket []expr.Any) error { return table.Put(AdmitTable, table.Family(v6), admitRules(socket)) })
}

// DeleteAdmit removes the table. A missing table is no error.
func DeleteAdmit(v6 bool) error { return table.Delete(AdmitTable, table.Family(v6)) }

// Admits reports whether the table is as PutAdmit creates it.
func Admits(v6 bool) (bool, error) {
	return table.EachHas(AdmitTable, table.Family(v6), admitComment, admitChain, admitChain, keepIn, keepOut, responsesChain)
}

// admitComment changes whenever the rule does, so that the rule of another version is replaced.
const admitComment = "published ports, 3"

// filler adds the chains of a table.
type filler = func(*nftables.Conn, *nftables.Table)

// trySocket calls put with hasSocket, or with nothing on a kernel that lacks it. Without that match, a peer that a former
// program of the node has called cannot call the published port for as long as it keeps trying.
func trySocket(put func(socket []expr.Any) error) error {
	if put(hasSocket()) == nil {
		return nil
	}
	return put(nil)
}

// hasSocket matches packets that a socket of the node would get.
func hasSocket() []expr.Any {
	return []expr.Any{
		&expr.Socket{Key: expr.SocketKeyTransparent, Register: rule.Register},
		&expr.Cmp{Op: expr.CmpOpLte, Register: rule.Register, Data: []byte{1}},
	}
}

func admitRules(socket []expr.Any) filler {
	return func(c *nftables.Conn, t *nftables.Table) { addAdmit(c, t, socket) }
}

func addAdmit(c *nftables.Conn, t *nftables.Table, socket []expr.Any) {
	v6 := t.Family == table.IPv6
	input := table.AddBase(c, t, admitChain, nftables.ChainTypeFilter, nftables.ChainHookInput, last)
	table.AddRule(c, input, admitComment, toAdmit(), rule.Direction(rule.Reply), socket, rule.Accept())
	table.AddRule(c, input, admitComment, toAdmit(), []expr.Any{&expr.Counter{}}, rule.ByLoopback(v6))
	responses := table.AddBase(c, t, responsesChain, nftables.ChainTypeFilter, nftables.ChainHookOutput, last)
	table.AddRule(c, responses, admitComment, rule.Protocol(unix.IPPROTO_UDP), rule.Meta(expr.MetaKeyOIF, expr.CmpOpEq, loopbackIndex()),
		rule.Direction(rule.Reply), rule.PutPriority(responseMark))
	keepDestination := []expr.Any{rule.Destination.Load(v6), &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(t.Family), RegAddrMin: rule.Register}}
	in := table.AddBase(c, t, keepIn, nftables.ChainTypeNAT, nftables.ChainHookPrerouting, beforeNAT)
	table.AddRule(c, in, admitComment, rule.HasPriority(admitMark), keepDestination)
	out := table.AddBase(c, t, keepOut, nftables.ChainTypeNAT, nftables.ChainHookOutput, beforeNAT)
	table.AddRule(c, out, admitComment, rule.HasPriority(nodeMark), keepDestination)
}

// toAdmit: meta priority & 0xff000000 == 0x4d000000 iif != lo.
func toAdmit() []expr.Any {
	return append(rule.HasPriority(admitMark), rule.Meta(expr.MetaKeyIIF, expr.CmpOpNeq, loopbackIndex())...)
}

func loopbackIndex() []byte { return binaryutil.NativeEndian.PutUint32(rule.Loopback) }
