// Package calls manages the nftables table in a container's network namespace that redirects the container's
// connections to the node's HTTP proxy. meshd writes the rules and the destinations ([Redirect]). The proxy lists the
// destinations at which no task listens ([SetClosed]), and connections to those are not redirected.
package calls

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

const tableName = table.Prefix + "_calls"

// Redirect sends a container's new TCP connections to some destinations to a port of its loopback addresses.
//
//	chain calls { type nat hook output priority -110;
//		tcp flags != syn return
//		ip daddr . tcp dport @calls4 ip daddr . tcp dport != @closed4 dnat to 127.0.0.1:<port>; the same for IPv6 }
//	chain redirected { type filter hook output priority -99;
//		tcp dport <port> ct status dnat meta mark set 0
//		tcp sport <port> ct status dnat tcp flags rst tcp sequence 0 drop }
//
// The first rule spares open connections that conntrack sees for the first time. Without their mark, packets pass IPVS, which comes next.
// The last rule drops the refusal of a SYN, so that clients wait for a listener. Conntrack has forgotten the connection by then, so the
// next SYN follows the newest destinations. The table stays if there are none, because open connections need its hooks. SetClosed and
// showDestination explain the other chains.
func Redirect(ns *os.File, calls []netip.AddrPort, port uint16) error {
	if err := redirect(ns, calls, port, true); !errors.Is(err, os.ErrPermission) {
		return err
	}
	return redirect(ns, calls, port, false) // rules may not change packets below a user namespace, as with userns-remap
}

func redirect(ns *os.File, calls []netip.AddrPort, port uint16, rewrite bool) error {
	return table.Change("redirect calls", func(c *nftables.Conn) error {
		t := c.AddTable(&nftables.Table{Name: tableName, Family: table.INet})
		nat := table.AddBase(c, t, "calls", nftables.ChainTypeNAT, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest-10)
		after := table.AddBase(c, t, "redirected", nftables.ChainTypeFilter, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest+1)
		shown := table.AddBase(c, t, "shown", nftables.ChainTypeFilter, nftables.ChainHookOutput, beforeFirewall)
		passed := table.AddBase(c, t, "passed", nftables.ChainTypeFilter, nftables.ChainHookOutput, afterFirewall)
		replies := table.AddBase(c, t, "replies", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityRaw)
		c.FlushTable(t)
		const sequence = 4 // offset in the TCP header
		zero := make([]byte, 4)
		table.AddRule(c, after, "", rule.PortOf(unix.IPPROTO_TCP, rule.DestinationPort, port), rule.Translated(), []expr.Any{
			&expr.Immediate{Register: rule.Register, Data: zero}, &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: rule.Register},
		})
		table.AddRule(c, after, "", rule.PortOf(unix.IPPROTO_TCP, rule.SourcePort, port), rule.Translated(), rule.IsReset(),
			[]expr.Any{rule.Transport(sequence, 4), &expr.Cmp{Op: expr.CmpOpEq, Register: rule.Register, Data: zero}}, rule.Discard())
		table.AddRule(c, nat, "", rule.MidStream(), rule.Return())
		for _, loopback := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
			to, v6 := netip.AddrPortFrom(loopback, port), loopback.Is6()
			if err := redirected.fill(c, t, v6, calls); err != nil {
				return err
			}
			if _, err := closed.create(c, t, v6); err != nil {
				return err
			}
			table.AddRule(c, nat, "", redirected.has(v6, rule.Destination), closed.lacks(v6, rule.Destination), translate(to))
			table.AddRule(c, replies, "", isAcceptance(), redirected.has(v6, rule.Source), closed.has(v6, rule.Source), reset())
			if rewrite {
				table.AddRule(c, shown, "", showDestination(to))
				table.AddRule(c, passed, "", restoreDestination(to))
			}
		}
		return nil
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

// Restore undoes Redirect.
func Restore(ns *os.File) error {
	return table.Change("remove the redirect of calls", func(c *nftables.Conn) error {
		return table.Remove(c, tableName, table.INet)
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

func portBytes(a netip.AddrPort) []byte { return binary.BigEndian.AppendUint16(nil, a.Port()) }

func translate(to netip.AddrPort) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: rule.Register, Data: to.Addr().AsSlice()},
		&expr.Immediate{Register: rule.AfterName, Data: portBytes(to)},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(table.Family(to.Addr().Is6())), RegAddrMin: rule.Register, RegProtoMin: rule.AfterName},
	}
}
