package nft

import (
	"net/netip"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/base/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// callsTable is a table in a container's network namespace.
const callsTable = Table + "_calls"

// RedirectCalls sends a container's new TCP connections to some destinations to a port of its loopback addresses.
//
//	chain calls { type nat hook output priority -110;
//		tcp flags != syn return
//		ip daddr . tcp dport @calls4 dnat to 127.0.0.1:<port>; the same for IPv6 }
//	chain redirected { type filter hook output priority -99;
//		tcp dport <port> ct status dnat meta mark set 0
//		tcp sport <port> ct status dnat tcp flags rst tcp sequence 0 drop }
//
// The first rule spares open connections that conntrack sees for the first time. Without their mark, packets pass IPVS, which comes next.
// The last rule drops the refusal of a SYN, so that clients wait for a listener. Conntrack has forgotten the connection by then, so the
// next SYN follows the newest destinations. The table stays if there are none, because open connections need its hooks.
func RedirectCalls(ns *os.File, calls []netip.AddrPort, port uint16) error {
	return table.Change("redirect calls", func(c *nftables.Conn) error {
		t := c.AddTable(&nftables.Table{Name: callsTable, Family: table.INet})
		nat := table.AddBase(c, t, "calls", nftables.ChainTypeNAT, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest-10)
		after := table.AddBase(c, t, "redirected", nftables.ChainTypeFilter, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest+1)
		c.FlushTable(t)
		const sequence = 4 // offset in the TCP header
		zero := make([]byte, 4)
		table.AddRule(c, after, "", rule.PortOf(unix.IPPROTO_TCP, rule.DestinationPort, port), rule.Translated(), []expr.Any{
			&expr.Immediate{Register: rule.Register, Data: zero}, &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: rule.Register},
		})
		table.AddRule(c, after, "", rule.PortOf(unix.IPPROTO_TCP, rule.SourcePort, port), rule.Translated(), rule.IsReset(),
			[]expr.Any{rule.Transport(sequence, 4), &expr.Cmp{Op: expr.CmpOpEq, Register: rule.Register, Data: zero}}, rule.Discard())
		table.AddRule(c, nat, "", rule.MidStream(), rule.Return())
		if err := addCalls(c, nat, "calls4", calls, netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port)); err != nil {
			return err
		}
		return addCalls(c, nat, "calls6", calls, netip.AddrPortFrom(netip.IPv6Loopback(), port))
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

// addCalls adds the set and the rule for the IP version of to.
func addCalls(c *nftables.Conn, chain *nftables.Chain, name string, calls []netip.AddrPort, to netip.AddrPort) error {
	v6 := to.Addr().Is6()
	set := &nftables.Set{Table: chain.Table, Name: name, KeyType: nftables.MustConcatSetType(rule.AddrType(v6), nftables.TypeInetService)}
	if err := nftset.Create(c, set, nil); err != nil {
		return err
	}
	c.FlushSet(set)
	portOf := func(a netip.AddrPort) []byte { return []byte{byte(a.Port() >> 8), byte(a.Port()), 0, 0} }
	var elements []nftables.SetElement
	for _, call := range calls {
		if call.Addr().Is6() == v6 {
			elements = append(elements, nftables.SetElement{Key: append(call.Addr().AsSlice(), portOf(call)...)})
		}
	}
	addr, port := rule.Destination.Load(v6), rule.Transport(rule.DestinationPort, 2)
	port.DestRegister += addr.Len / 4
	table.AddRule(c, chain, "", rule.IsFamily(v6), rule.Protocol(unix.IPPROTO_TCP), []expr.Any{
		addr, port, &expr.Lookup{SourceRegister: rule.Register, SetName: name},
		&expr.Immediate{Register: rule.Register, Data: to.Addr().AsSlice()},
		&expr.Immediate{Register: rule.AfterName, Data: portOf(to)[:2]},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(table.Family(v6)), RegAddrMin: rule.Register, RegProtoMin: rule.AfterName},
	})
	return nftset.Add(c, set, elements)
}

// RestoreCalls undoes RedirectCalls.
func RestoreCalls(ns *os.File) error {
	return table.Change("remove the redirect of calls", func(c *nftables.Conn) error {
		return table.Remove(c, callsTable, table.INet)
	}, nftables.WithNetNSFd(int(ns.Fd())))
}
