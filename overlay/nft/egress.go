package nft

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// The chains of the main table: the first translates addresses, the others filter. See addQueries for two
// more.
const (
	chain   = "postrouting"
	forward = "forward"
	claims  = "claims"
	queries = "queries"
)

// Egress is the configuration of the main table. Values are comparable.
type Egress struct {
	// Subnets are those whose containers' connections to the world are masqueraded, as a Key.
	Subnets string
	// Resolver is the port on which the node answers its containers' queries. Containers send them to port 53,
	// which another name server on the node may use.
	Resolver uint16
}

// EgressOf reads the configuration of the main table. It omits the subnets of an IP version whose table is
// missing or differs from what PutEgress creates.
func EgressOf() (Egress, error) {
	c, err := nftables.New()
	if err != nil {
		return Egress{}, fmt.Errorf("nftables: %w", err)
	}
	var (
		out      Egress
		prefixes []netip.Prefix
	)
	for _, v6 := range []bool{false, true} {
		w, err := readEgress(c, v6)
		if err != nil {
			return Egress{}, err
		}
		if w.Subnets == "" {
			continue
		}
		if out.Resolver != 0 && out.Resolver != w.Resolver {
			return Egress{}, nil
		}
		out.Resolver, prefixes = w.Resolver, append(prefixes, Prefixes(w.Subnets)...)
	}
	out.Subnets = Key(prefixes)
	return out, nil
}

// readEgress reads the table of one IP version.
func readEgress(c *nftables.Conn, v6 bool) (Egress, error) {
	table, err := find(c, Table, family(v6))
	if err != nil || table == nil {
		return Egress{}, err
	}
	found := map[string][]string{} // comments by chain
	for _, name := range []string{chain, forward, claims, queries, rawIn, rawOut} {
		rules, err := c.GetRules(table, &nftables.Chain{Name: name, Table: table})
		if err != nil {
			return Egress{}, nil // a chain is missing, so the table must be replaced
		}
		for _, r := range rules {
			comment := commentIn(r.UserData)
			found[name] = append(found[name], comment)
		}
	}
	w := Egress{Subnets: Key(Prefixes(strings.Join(found[chain], " ")))}
	if len(found[rawIn]) > 0 {
		w.Resolver = resolverIn(found[rawIn][0])
	}
	for name, comments := range w.comments() {
		if !slices.Equal(found[name], comments) {
			return Egress{}, nil // a rule of another program or version, so the table must be replaced
		}
	}
	return w, nil
}

// comments returns the rules' comments by chain.
func (w Egress) comments() map[string][]string {
	out := map[string][]string{}
	for _, s := range Prefixes(w.Subnets) {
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

// PutEgress replaces the main table in one transaction. Established connections keep their translation. An IP
// version without subnets has no table.
func PutEgress(w Egress) error {
	return change("table "+Table, func(c *nftables.Conn) error {
		for _, v6 := range []bool{false, true} {
			table, err := remove(c, Table, family(v6))
			if err != nil {
				return err
			}
			mine := slices.DeleteFunc(Prefixes(w.Subnets), func(p netip.Prefix) bool { return p.Addr().Is6() != v6 })
			if len(mine) > 0 {
				w.addTable(c, table, mine)
			}
		}
		return nil
	})
}

// addTable creates the table of one IP version.
func (w Egress) addTable(c *nftables.Conn, table *nftables.Table, subnets []netip.Prefix) {
	c.AddTable(table)
	post := c.AddChain(&nftables.Chain{
		Name: chain, Table: table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	})
	filter := c.AddChain(&nftables.Chain{
		Name: forward, Table: table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter,
	})
	arriving := c.AddChain(&nftables.Chain{
		Name: claims, Table: table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookPrerouting, Priority: new(*nftables.ChainPriorityNATDest + 1),
	})
	for _, s := range subnets {
		c.AddRule(dropForeignICMPError(table, arriving, s))
		c.AddRule(markResponses(table, arriving, s))
		c.AddRule(masquerade(table, post, s))
		for _, r := range closed(table, filter, s) {
			c.AddRule(r)
		}
	}
	w.addQueries(c, table, subnets)
}

// Delete removes the main table. A missing table is no error.
func Delete() error { return PutEgress(Egress{}) }

// masquerade: ip saddr <subnet> oifname != "mesh*" oifname != "mv*" masquerade; ip6 saddr for IPv6.
func masquerade(t *nftables.Table, c *nftables.Chain, subnet netip.Prefix) *nftables.Rule {
	exprs := within(subnet, source4, source6)
	exprs = append(exprs, notOurs(expr.MetaKeyOIFNAME)...)
	return rule(t, c, subnet, append(exprs, &expr.Masq{}))
}

// closed returns two rules for ip daddr <subnet> iifname != "mesh*" iifname != "mv*"; ip6 daddr for IPv6:
//
//	ct status dnat accept
//	ct state != { established, related } drop
//
// Without them a machine on the node's link could reach a container's address without the routing mesh. Answers to containers pass. A
// packet that connection tracking finds invalid has a state, but no status: a rule that asks for both does not match it.
func closed(t *nftables.Table, c *nftables.Chain, subnet netip.Prefix) []*nftables.Rule {
	exprs := slices.Concat(within(subnet, destination4, destination6), notOurs(expr.MetaKeyIIFNAME))
	fresh := append([]expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: register}}, anyOf(expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED, expr.CmpOpEq)...)
	return []*nftables.Rule{
		rule(t, c, subnet, slices.Concat(exprs, translated(), accept())),
		rule(t, c, subnet, slices.Concat(exprs, fresh, discard())),
	}
}

// dropForeignICMPError: iifname "mv*" ip saddr <subnet> icmp type destination-unreachable @th,192,32 & <mask> != <subnet> drop;
// icmpv6 type <= parameter-problem and @th,256,128 for IPv6. A container may only report errors about packets sent to it. Otherwise it could
// forge a small MTU for the path to another node, and all containers of the node would send smaller packets.
func dropForeignICMPError(t *nftables.Table, c *nftables.Chain, subnet netip.Prefix) *nftables.Rule {
	number, kind, op := byte(unix.IPPROTO_ICMP), byte(3), expr.CmpOpEq
	if subnet.Addr().Is6() {
		number, kind, op = unix.IPPROTO_ICMPV6, 4, expr.CmpOpLte // all errors
	}
	const icmpHeader = 8
	exprs := slices.Concat(from(hostDevices), within(subnet, source4, source6), protocol(number))
	exprs = append(exprs,
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 1},
		&expr.Cmp{Op: op, Register: register, Data: []byte{kind}})
	quoted := compare(expr.CmpOpNeq, subnet, expr.PayloadBaseTransportHeader, icmpHeader+destination4, icmpHeader+destination6)
	r := rule(t, c, subnet, slices.Concat(exprs, quoted, discard()))
	r.UserData = userdata.AppendString(nil, userdata.TypeComment, claimComment(subnet))
	return r
}

// claimComment differs from the comment of earlier versions, so that their rule is replaced.
func claimComment(subnet netip.Prefix) string { return subnet.Masked().String() + " 2" }

// rule creates a rule that is identified by a comment with its subnet.
func rule(t *nftables.Table, c *nftables.Chain, subnet netip.Prefix, exprs []expr.Any) *nftables.Rule {
	return &nftables.Rule{
		Table: t, Chain: c, Exprs: exprs,
		UserData: userdata.AppendString(nil, userdata.TypeComment, subnet.Masked().String()),
	}
}

// Key returns the list as one comparable value. Prefixes reads it.
func Key(subnets []netip.Prefix) string {
	var names []string
	for _, s := range subnets {
		names = append(names, s.Masked().String())
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// Prefixes returns the list of a Key. It ignores invalid parts.
func Prefixes(key string) []netip.Prefix {
	var out []netip.Prefix
	for s := range strings.FieldsSeq(key) {
		if p, err := netip.ParsePrefix(s); err == nil {
			out = append(out, p)
		}
	}
	return out
}

// addQueries redirects containers' queries from port 53 of the node's address to the port of its resolver, and
// the answers back, packet by packet. Port 53 of the node remains free for its own name servers and for
// published ports.
//
// The rules also exempt queries from connection tracking. Each query has a source port of its own and would be
// remembered for at least 30 s, so that one busy container could fill the table, and the node would refuse all
// new connections.
func (w Egress) addQueries(c *nftables.Conn, t *nftables.Table, subnets []netip.Prefix) {
	in, out := addRaw(c, t)
	local := c.AddChain(&nftables.Chain{
		Name: queries, Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
	})
	for _, s := range subnets {
		for _, protocol := range w.protocols() {
			comment := userdata.AppendString(nil, userdata.TypeComment, w.queryComment(protocol, s))
			asks := append(portOf(protocol, destinationPort, wellknown.DNSPort), from(hostDevices)...)
			asks = append(append(asks, within(s, destination4, destination6)...), &expr.Notrack{})
			answers := append(portOf(protocol, sourcePort, w.Resolver), to(hostDevices)...)
			answers = append(append(answers, within(s, source4, source6)...), &expr.Notrack{})
			if w.Resolver != wellknown.DNSPort {
				asks = append(asks, setPort(protocol, destinationPort, w.Resolver)...)
				answers = append(answers, setPort(protocol, sourcePort, wellknown.DNSPort)...)
			}
			c.AddRule(&nftables.Rule{Table: t, Chain: in, Exprs: asks, UserData: comment})
			c.AddRule(&nftables.Rule{Table: t, Chain: out, Exprs: answers, UserData: comment})
			c.AddRule(&nftables.Rule{Table: t, Chain: local, Exprs: dropForeignQuery(protocol, w.Resolver, s), UserData: comment})
		}
	}
}

// dropForeignQuery: iifname != "mesh*" iifname != "mv*" iifname != "lo" udp dport <resolver> ip daddr <subnet> drop;
// or tcp, and ip6 daddr for IPv6. The resolver identifies a container by the source address of its queries, and
// only our devices check that. A container on the engine's own network could use up the share of another one.
func dropForeignQuery(protocol byte, resolver uint16, subnet netip.Prefix) []expr.Any {
	return slices.Concat(fromOthers(), fromOutside(), portOf(protocol, destinationPort, resolver), within(subnet, destination4, destination6), discard())
}

// protocols returns the IP protocols whose queries need rules.
func (w Egress) protocols() []byte {
	if w.Resolver == wellknown.DNSPort {
		return []byte{unix.IPPROTO_UDP}
	}
	return []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP}
}

func (w Egress) queryComment(protocol byte, subnet netip.Prefix) string {
	return fmt.Sprintf("%s %d %d", subnet.Masked(), protocol, w.Resolver)
}

// resolverIn returns the port in a comment of queryComment, or zero for other comments.
func resolverIn(comment string) uint16 {
	port, _ := strconv.ParseUint(comment[strings.LastIndex(comment, " ")+1:], 10, 16)
	return uint16(port)
}

// setPort: udp dport set <port>, or sport, or of TCP.
func setPort(protocol byte, offset uint32, port uint16) []expr.Any {
	checksum := uint32(6) // RFC 768
	if protocol == unix.IPPROTO_TCP {
		checksum = 16 // RFC 9293
	}
	return []expr.Any{
		&expr.Immediate{Register: register, Data: binaryutil.BigEndian.PutUint16(port)},
		&expr.Payload{
			OperationType: expr.PayloadWrite, SourceRegister: register,
			Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2,
			CsumType: expr.CsumTypeInet, CsumOffset: checksum,
		},
	}
}
