package nft

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Table is the name of the main table.
const Table = table.Prefix

// The chains of the main table: the first translates addresses, the others filter. See addQueries for two
// more.
const (
	chain   = "postrouting"
	forward = "forward"
	claims  = "claims"
	queries = "queries"
)

// Masquerade is the configuration of the main table. Values are comparable.
type Masquerade struct {
	// Subnets are those whose containers' connections to the world are masqueraded, as a Key.
	Subnets string
	// Resolver is the port on which the node answers its containers' queries. Containers send them to port 53,
	// which another name server on the node may use.
	Resolver uint16
}

// MasqueradeOf reads the configuration of the main table. It omits the subnets of an IP version whose table is
// missing or differs from what PutMasquerade creates.
func MasqueradeOf() (Masquerade, error) {
	var (
		out      Masquerade
		prefixes []netip.Prefix
	)
	for _, v6 := range []bool{false, true} {
		w, err := readMasquerade(v6)
		if err != nil {
			return Masquerade{}, err
		}
		if w.Subnets == "" {
			continue
		}
		if out.Resolver != 0 && out.Resolver != w.Resolver {
			return Masquerade{}, nil
		}
		out.Resolver, prefixes = w.Resolver, append(prefixes, rule.Prefixes(w.Subnets)...)
	}
	out.Subnets = rule.Key(prefixes)
	return out, nil
}

// readMasquerade reads the table of one IP version.
func readMasquerade(v6 bool) (Masquerade, error) {
	chains := []string{chain, forward, claims, queries, rawIn, rawOut}
	list, err := table.Comments(Table, table.Family(v6), chains...)
	if list == nil {
		return Masquerade{}, err
	}
	found := map[string][]string{} // comments by chain
	for i, name := range chains {
		found[name] = list[i]
	}
	w := Masquerade{Subnets: rule.Key(rule.Prefixes(strings.Join(found[chain], " ")))}
	if len(found[rawIn]) > 0 {
		w.Resolver = rule.ResolverIn(found[rawIn][0])
	}
	for name, comments := range w.comments() {
		if !slices.Equal(found[name], comments) {
			return Masquerade{}, nil // a rule of another program or version, so the table must be replaced
		}
	}
	return w, nil
}

// comments returns the rules' comments by chain.
func (w Masquerade) comments() map[string][]string {
	out := map[string][]string{}
	for _, s := range rule.Prefixes(w.Subnets) {
		for _, name := range []string{chain, forward, forward} { // closed has two rules
			out[name] = append(out[name], s.String())
		}
		out[claims] = append(out[claims], claimComment(s), s.String())
		for _, protocol := range w.protocols() {
			comment := w.queryComment(protocol, s)
			for _, name := range []string{queries, rawIn, rawOut} {
				out[name] = append(out[name], comment)
			}
		}
	}
	return out
}

// PutMasquerade replaces the main table in one transaction. Established connections keep their translation. An IP
// version without subnets has no table.
func PutMasquerade(w Masquerade) error {
	return table.Replace(Table, func(c *nftables.Conn) {
		for _, v6 := range []bool{false, true} {
			mine := slices.DeleteFunc(rule.Prefixes(w.Subnets), func(p netip.Prefix) bool { return p.Addr().Is6() != v6 })
			if len(mine) > 0 {
				w.addTable(c, c.AddTable(&nftables.Table{Name: Table, Family: table.Family(v6)}), mine)
			}
		}
	}, table.IPv4, table.IPv6)
}

// addTable creates the table of one IP version.
func (w Masquerade) addTable(c *nftables.Conn, t *nftables.Table, subnets []netip.Prefix) {
	post := table.AddBase(c, t, chain, nftables.ChainTypeNAT, nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource)
	filter := table.AddBase(c, t, forward, nftables.ChainTypeFilter, nftables.ChainHookForward, *nftables.ChainPriorityFilter)
	arriving := table.AddBase(c, t, claims, nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityNATDest+1)
	for _, s := range subnets {
		table.AddRule(c, arriving, claimComment(s), dropForeignICMPError(s))
		table.AddRule(c, arriving, s.String(), markResponses(s))
		table.AddRule(c, post, s.String(), rule.Within(s, rule.Source), rule.ToOthers(), []expr.Any{&expr.Masq{}})
		for _, exprs := range closed(s) {
			table.AddRule(c, filter, s.String(), exprs)
		}
	}
	w.addQueries(c, t, subnets)
}

// DeleteMasquerade removes the main table. A missing table is no error.
func DeleteMasquerade() error { return PutMasquerade(Masquerade{}) }

// closed returns two rules for ip daddr <subnet> iifname != "mesh*" iifname != "mv*"; ip6 daddr for IPv6:
//
//	ct status dnat accept
//	ct state != { established, related } drop
//
// Without them a machine on the node's link could reach a container's address without the routing mesh. Answers to containers pass. A
// packet that connection tracking finds invalid has a state, but no status: a rule that asks for both does not match it.
func closed(subnet netip.Prefix) [][]expr.Any {
	exprs := slices.Concat(rule.Within(subnet, rule.Destination), rule.FromOthers())
	fresh := rule.Conntrack(expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED, expr.CmpOpEq, 0)
	return [][]expr.Any{
		slices.Concat(exprs, rule.Translated(), rule.Accept()),
		slices.Concat(exprs, fresh, rule.Discard()),
	}
}

// dropForeignICMPError: iifname "mv*" ip saddr <subnet> icmp type destination-unreachable @th,192,32 & <mask> != <subnet> drop;
// icmpv6 type <= parameter-problem and @th,256,128 for IPv6. A container may only report errors about packets sent to it. Otherwise it could
// forge a small MTU for the path to another node, and all containers of the node would send smaller packets.
func dropForeignICMPError(subnet netip.Prefix) []expr.Any {
	number, kind, op := byte(unix.IPPROTO_ICMP), byte(3), expr.CmpOpEq
	if subnet.Addr().Is6() {
		number, kind, op = unix.IPPROTO_ICMPV6, 4, expr.CmpOpLte // all errors
	}
	exprs := slices.Concat(rule.From(rule.HostDevices), rule.Within(subnet, rule.Source), rule.Protocol(number))
	exprs = append(exprs,
		&expr.Payload{DestRegister: rule.Register, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 1},
		&expr.Cmp{Op: op, Register: rule.Register, Data: []byte{kind}})
	quoted := rule.NotWithin(subnet, rule.QuotedDestination)
	return slices.Concat(exprs, quoted, rule.Discard())
}

// claimComment ends in a number that changes whenever the rule does, so that the rule of another version is replaced.
func claimComment(subnet netip.Prefix) string { return subnet.Masked().String() + " 2" }

// addQueries redirects containers' queries from port 53 of the node's address to the port of its resolver, and
// the answers back, packet by packet. Port 53 of the node remains free for its own name servers and for
// published ports.
//
// The rules also exempt queries from connection tracking. Each query has a source port of its own and would be
// remembered for at least 30 s, so that one busy container could fill the table, and the node would refuse all
// new connections.
func (w Masquerade) addQueries(c *nftables.Conn, t *nftables.Table, subnets []netip.Prefix) {
	in, out := addRaw(c, t)
	local := table.AddBase(c, t, queries, nftables.ChainTypeFilter, nftables.ChainHookInput, *nftables.ChainPriorityFilter)
	for _, s := range subnets {
		for _, protocol := range w.protocols() {
			comment := w.queryComment(protocol, s)
			asks := append(rule.PortOf(protocol, rule.DestinationPort, wellknown.DNSPort), rule.From(rule.HostDevices)...)
			asks = append(append(asks, rule.Within(s, rule.Destination)...), &expr.Notrack{})
			answers := append(rule.PortOf(protocol, rule.SourcePort, w.Resolver), rule.To(rule.HostDevices)...)
			answers = append(append(answers, rule.Within(s, rule.Source)...), &expr.Notrack{})
			if w.Resolver != wellknown.DNSPort {
				asks = append(asks, setPort(protocol, rule.DestinationPort, w.Resolver)...)
				answers = append(answers, setPort(protocol, rule.SourcePort, wellknown.DNSPort)...)
			}
			table.AddRule(c, in, comment, asks)
			table.AddRule(c, out, comment, answers)
			table.AddRule(c, local, comment, dropForeignQuery(protocol, w.Resolver, s))
		}
	}
}

// dropForeignQuery: iifname != "mesh*" iifname != "mv*" iifname != "lo" udp dport <resolver> ip daddr <subnet> drop;
// or tcp, and ip6 daddr for IPv6. The resolver identifies a container by the source address of its queries, and
// only our devices check that. A container on the engine's own network could use up the share of another one.
func dropForeignQuery(protocol byte, resolver uint16, subnet netip.Prefix) []expr.Any {
	return slices.Concat(rule.FromOthers(), rule.NotFromLoopback(), rule.PortOf(protocol, rule.DestinationPort, resolver), rule.Within(subnet, rule.Destination), rule.Discard())
}

// protocols returns the IP protocols whose queries need rules.
func (w Masquerade) protocols() []byte {
	if w.Resolver == wellknown.DNSPort {
		return []byte{unix.IPPROTO_UDP}
	}
	return []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP}
}

func (w Masquerade) queryComment(protocol byte, subnet netip.Prefix) string {
	return fmt.Sprintf("%s %d %d", subnet.Masked(), protocol, w.Resolver)
}

// setPort: udp dport set <port>, or sport, or of TCP.
func setPort(protocol byte, offset uint32, port uint16) []expr.Any {
	checksum := uint32(6) // RFC 768
	if protocol == unix.IPPROTO_TCP {
		checksum = 16 // RFC 9293
	}
	return []expr.Any{
		&expr.Immediate{Register: rule.Register, Data: binaryutil.BigEndian.PutUint16(port)},
		&expr.Payload{
			OperationType: expr.PayloadWrite, SourceRegister: rule.Register,
			Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2,
			CsumType: expr.CsumTypeInet, CsumOffset: checksum,
		},
	}
}

// CanFilter returns an error if the kernel does not support nftables.
func CanFilter() error { return table.Try(Table, func(*nftables.Conn, *nftables.Table) {}, table.INet) }
