package nft

import (
	"fmt"
	"net"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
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

// AdmitTable has the rule. It is separate from Table, which is replaced with every new subnet.
const AdmitTable = "meshd_input"

const (
	admitChain = "input"
	// keepIn and keepOut keep the destination of connections that arrive, and of those of the node's processes.
	keepIn  = "prerouting"
	keepOut = "output"
	// admitMark and admitMask are ADMIT and ADMIT_MASK of ipvs/ebpf/bpf/desired.h.
	admitMark = 0x4d000000
	admitMask = 0xff000000
	// nodeMark is FROM_NODE of ipvs/ebpf/bpf/desired.h. It has the same mask.
	nodeMark = 0x4e000000
	// loopback is lo's index in every network namespace.
	loopback = 1
	// last comes after every other chain of the hook.
	last = 1<<31 - 1
	// beforeNAT comes before the chains of other programs that translate destinations.
	beforeNAT = -101
)

// CanAdmit reports whether this kernel supports PutAdmit. It leaves nothing behind.
func CanAdmit() bool {
	return change("trial of the input hook", func(c *nftables.Conn) error {
		for _, v6 := range []bool{false, true} {
			table := c.AddTable(&nftables.Table{Name: AdmitTable + "_probe", Family: family(v6)})
			addAdmit(c, table, v6)
			c.DelTable(table)
		}
		return nil
	}) == nil
}

// PutAdmit replaces the table of one IP version.
func PutAdmit(v6 bool) error {
	return change("table "+AdmitTable, func(c *nftables.Conn) error {
		table, err := remove(c, AdmitTable, family(v6))
		if err != nil {
			return err
		}
		c.AddTable(table)
		addAdmit(c, table, v6)
		return nil
	})
}

// DeleteAdmit removes the table. A missing table is no error.
func DeleteAdmit(v6 bool) error {
	return change("table "+AdmitTable, func(c *nftables.Conn) error {
		_, err := remove(c, AdmitTable, family(v6))
		return err
	})
}

// Admits reports whether the table is as PutAdmit creates it.
func Admits(v6 bool) (bool, error) {
	c, err := nftables.New()
	if err != nil {
		return false, fmt.Errorf("nftables: %w", err)
	}
	table, err := find(c, AdmitTable, family(v6))
	if err != nil || table == nil {
		return false, err
	}
	for _, name := range []string{admitChain, keepIn, keepOut} {
		rules, err := c.GetRules(table, &nftables.Chain{Name: name, Table: table})
		if err != nil || len(rules) != 1 || commentIn(rules[0].UserData) != admitComment() {
			return false, nil // the chain is missing or different
		}
	}
	return true, nil
}

// admitComment changes whenever the rule does, so that the rule of another version is replaced.
func admitComment() string { return "published ports, 2" }

func addAdmit(c *nftables.Conn, table *nftables.Table, v6 bool) {
	add := func(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority nftables.ChainPriority, exprs []expr.Any) {
		chain := c.AddChain(&nftables.Chain{Name: name, Table: table, Type: kind, Hooknum: hook, Priority: &priority})
		c.AddRule(&nftables.Rule{
			Table: table, Chain: chain, Exprs: exprs,
			UserData: userdata.AppendString(nil, userdata.TypeComment, admitComment()),
		})
	}
	add(admitChain, nftables.ChainTypeFilter, nftables.ChainHookInput, last, admitExprs(v6))
	add(keepIn, nftables.ChainTypeNAT, nftables.ChainHookPrerouting, beforeNAT, append(hasPriority(admitMark), keepDestination(v6)...))
	add(keepOut, nftables.ChainTypeNAT, nftables.ChainHookOutput, beforeNAT, append(hasPriority(nodeMark), keepDestination(v6)...))
}

// keepDestination: dnat to ip daddr.
func keepDestination(v6 bool) []expr.Any {
	offset, size, protocol := uint32(destination4), uint32(net.IPv4len), uint32(unix.NFPROTO_IPV4)
	if v6 {
		offset, size, protocol = destination6, net.IPv6len, unix.NFPROTO_IPV6
	}
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: protocol, RegAddrMin: register},
	}
}

// admitExprs: meta priority & 0xff000000 == 0x4d000000 iif != lo dup to 127.0.0.1 device lo drop.
func admitExprs(v6 bool) []expr.Any {
	return append(append(toAdmit(), &expr.Counter{}), byLoopback(v6)...)
}

// byLoopback: dup to 127.0.0.1 device lo drop.
func byLoopback(v6 bool) []expr.Any {
	to := []byte{127, 0, 0, 1}
	if v6 {
		to = append(make([]byte, 15), 1)
	}
	return []expr.Any{
		&expr.Immediate{Register: 1, Data: to},
		&expr.Immediate{Register: 2, Data: binaryutil.NativeEndian.PutUint32(loopback)},
		&expr.Dup{RegAddr: 1, RegDev: 2, IsRegDevSet: true},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}
}

// toAdmit: meta priority & 0xff000000 == 0x4d000000 iif != lo.
func toAdmit() []expr.Any {
	return append(hasPriority(admitMark),
		&expr.Meta{Key: expr.MetaKeyIIF, Register: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(loopback)})
}

// hasPriority: meta priority & 0xff000000 == mark.
func hasPriority(mark uint32) []expr.Any {
	return append([]expr.Any{&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: register}}, masked(admitMask, expr.CmpOpEq, mark)...)
}
