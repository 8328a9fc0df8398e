package nft

import (
	"net/netip"
	"os"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// EngineResolver is the address of the Docker Engine's DNS server in every container. The engine writes it to /etc/resolv.conf, and
// many configurations for Docker name it.
var EngineResolver = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// resolverTable is the table in a container's network namespace.
const resolverTable = Table + "_dns"

// RedirectQueries sends the queries that a container addresses to EngineResolver to the node's resolver. ns is the container's network
// namespace, and own is its address in the resolver's subnet. The rules work before that interface exists. Queries from loopback
// addresses other than 127.0.0.1 still reach the engine, and so do those to its real port, unless the container is confined.
//
//	chain source   { type filter hook output priority raw;   ip daddr 127.0.0.11 th dport 53 ip saddr 127.0.0.1 ip saddr set <own> }
//	chain server   { type nat hook output priority -110;     ip daddr 127.0.0.11 th dport 53 ip saddr != 127.0.0.0/8 dnat to <resolver> }
//	chain bound    { type nat hook postrouting priority 90;  ip daddr <resolver> th dport 53 ct status dnat snat to <own> }
//	chain answers  { type filter hook input priority 110;    ip saddr 127.0.0.11 th sport 53 ip daddr <own> ip daddr set 127.0.0.1 }
//	chain confined { type filter hook input priority filter; ip daddr 127.0.0.11 drop }
//
// Conntrack could translate 127.0.0.1 too, but only with route_localnet, which opens a container's loopback addresses to its neighbours.
// A firewall in the container sees a query on lo and an answer on an established connection.
func RedirectQueries(ns *os.File, own, resolver netip.Addr, confined bool) error {
	return redirectQueries(ns, own, resolver, confined, true)
}

// TranslateQueries is RedirectQueries for a container with its own user namespace, where newer kernels do not permit rules that set
// fields of packets. Conntrack translates 127.0.0.1 instead, so the caller must turn on route_localnet afterwards. A table that
// RestoreQueries leaves keeps the loopback addresses closed to neighbours:
//
//	chain arriving { type filter hook prerouting priority raw; iifname != lo ip daddr 127.0.0.0/8 drop; the same for saddr }
func TranslateQueries(ns *os.File, own, resolver netip.Addr, confined bool) error {
	err := change("close loopback addresses", func(c *nftables.Conn) error {
		t := c.AddTable(&nftables.Table{Name: Table + "_loopback", Family: nftables.TableFamilyIPv4})
		chain := c.AddChain(&nftables.Chain{Name: "arriving", Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityRaw})
		c.FlushChain(chain)
		for _, offset := range []uint32{destination4, source4} {
			c.AddRule(&nftables.Rule{Table: t, Chain: chain, Exprs: slices.Concat(fromOutside(), within(netip.PrefixFrom(EngineResolver, 8), offset, 0), discard())})
		}
		return nil
	}, nftables.WithNetNSFd(int(ns.Fd())))
	if err != nil {
		return err
	}
	return redirectQueries(ns, own, resolver, confined, false)
}

func redirectQueries(ns *os.File, own, resolver netip.Addr, confined, setFields bool) error {
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	return change("redirect DNS queries", func(c *nftables.Conn) error {
		t, err := remove(c, resolverTable, nftables.TableFamilyIPv4)
		if err != nil {
			return err
		}
		c.AddTable(t)
		if confined {
			chain := c.AddChain(&nftables.Chain{Name: "confined", Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter})
			c.AddRule(&nftables.Rule{Table: t, Chain: chain, Exprs: slices.Concat(has4(destination4, EngineResolver), discard())})
		}
		add := func(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority nftables.ChainPriority, address []expr.Any, port uint32, rest ...[]expr.Any) {
			chain := c.AddChain(&nftables.Chain{Name: name, Table: t, Type: kind, Hooknum: hook, Priority: &priority})
			for _, number := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
				c.AddRule(&nftables.Rule{Table: t, Chain: chain, Exprs: slices.Concat(address, portOf(number, port, wellknown.DNSPort), slices.Concat(rest...))})
			}
		}
		add("server", nftables.ChainTypeNAT, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest-10, // before the engine's rules
			has4(destination4, EngineResolver), destinationPort,
			compare(expr.CmpOpNeq, netip.PrefixFrom(loopback, 8), expr.PayloadBaseNetworkHeader, source4, 0), translate4(expr.NATTypeDestNAT, resolver))
		add("bound", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource-10, // for sockets with another address
			has4(destination4, resolver), destinationPort, translated(), translate4(expr.NATTypeSourceNAT, own))
		if !setFields {
			add("loopback", nftables.ChainTypeNAT, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest-10,
				has4(destination4, EngineResolver), destinationPort, has4(source4, loopback), translate4(expr.NATTypeDestNAT, resolver))
			return nil
		}
		add("source", nftables.ChainTypeFilter, nftables.ChainHookOutput, *nftables.ChainPriorityRaw,
			has4(destination4, EngineResolver), destinationPort, has4(source4, loopback), setAddr(own, source4, source6))
		add("answers", nftables.ChainTypeFilter, nftables.ChainHookInput, *nftables.ChainPriorityNATSource+10, // after conntrack has restored the source
			has4(source4, EngineResolver), sourcePort, has4(destination4, own), setAddr(loopback, destination4, destination6))
		return nil
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

// RestoreQueries undoes RedirectQueries.
func RestoreQueries(ns *os.File) error {
	return change("remove the redirect of DNS queries", func(c *nftables.Conn) error {
		_, err := remove(c, resolverTable, nftables.TableFamilyIPv4)
		return err
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

// has4 matches the address at an offset of the IPv4 header.
func has4(offset uint32, addr netip.Addr) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: addr.AsSlice()},
	}
}

// translate4: dnat to <addr>, or snat.
func translate4(kind expr.NATType, addr netip.Addr) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: register, Data: addr.AsSlice()},
		&expr.NAT{Type: kind, Family: unix.NFPROTO_IPV4, RegAddrMin: register},
	}
}
