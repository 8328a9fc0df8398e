package nft

import (
	"net/netip"
	"os"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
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
	err := table.Change("close loopback addresses", func(c *nftables.Conn) error {
		t := c.AddTable(&nftables.Table{Name: Table + "_loopback", Family: nftables.TableFamilyIPv4})
		chain := table.AddBase(c, t, "arriving", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityRaw)
		c.FlushChain(chain)
		for _, end := range []rule.Addr{rule.Destination, rule.Source} {
			table.AddRule(c, chain, "", rule.NotFromLoopback(), rule.Within(netip.PrefixFrom(EngineResolver, 8), end), rule.Discard())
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
	return table.Change("redirect DNS queries", func(c *nftables.Conn) error {
		if err := table.Remove(c, resolverTable, table.IPv4); err != nil {
			return err
		}
		t := c.AddTable(&nftables.Table{Name: resolverTable, Family: table.IPv4})
		if confined {
			chain := table.AddBase(c, t, "confined", nftables.ChainTypeFilter, nftables.ChainHookInput, *nftables.ChainPriorityFilter)
			table.AddRule(c, chain, "", has4(rule.Destination, EngineResolver), rule.Discard())
		}
		add := func(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority nftables.ChainPriority, address []expr.Any, port uint32, rest ...[]expr.Any) {
			chain := table.AddBase(c, t, name, kind, hook, priority)
			for _, number := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
				table.AddRule(c, chain, "", address, rule.PortOf(number, port, wellknown.DNSPort), slices.Concat(rest...))
			}
		}
		add("server", nftables.ChainTypeNAT, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest-10, // before the engine's rules
			has4(rule.Destination, EngineResolver), rule.DestinationPort,
			rule.NotWithin(netip.PrefixFrom(loopback, 8), rule.Source), translate4(expr.NATTypeDestNAT, resolver))
		add("bound", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource-10, // for sockets with another address
			has4(rule.Destination, resolver), rule.DestinationPort, rule.Translated(), translate4(expr.NATTypeSourceNAT, own))
		if !setFields {
			add("loopback", nftables.ChainTypeNAT, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest-10,
				has4(rule.Destination, EngineResolver), rule.DestinationPort, has4(rule.Source, loopback), translate4(expr.NATTypeDestNAT, resolver))
			return nil
		}
		add("source", nftables.ChainTypeFilter, nftables.ChainHookOutput, *nftables.ChainPriorityRaw,
			has4(rule.Destination, EngineResolver), rule.DestinationPort, has4(rule.Source, loopback), rule.SetAddr(own, rule.Source))
		add("answers", nftables.ChainTypeFilter, nftables.ChainHookInput, *nftables.ChainPriorityNATSource+10, // after conntrack has restored the source
			has4(rule.Source, EngineResolver), rule.SourcePort, has4(rule.Destination, own), rule.SetAddr(loopback, rule.Destination))
		return nil
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

// RestoreQueries undoes RedirectQueries.
func RestoreQueries(ns *os.File) error {
	return table.Change("remove the redirect of DNS queries", func(c *nftables.Conn) error {
		return table.Remove(c, resolverTable, nftables.TableFamilyIPv4)
	}, nftables.WithNetNSFd(int(ns.Fd())))
}

// has4 matches an address of the IPv4 header.
func has4(field rule.Addr, addr netip.Addr) []expr.Any {
	return []expr.Any{field.Load(false), &expr.Cmp{Op: expr.CmpOpEq, Register: rule.Register, Data: addr.AsSlice()}}
}

// translate4: dnat to <addr>, or snat.
func translate4(kind expr.NATType, addr netip.Addr) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: rule.Register, Data: addr.AsSlice()},
		&expr.NAT{Type: kind, Family: unix.NFPROTO_IPV4, RegAddrMin: rule.Register},
	}
}
