// Package vpnfilter writes the nftables rules inside the VPN gateway (package vpn). They decide which tasks and virtual
// IPs each WireGuard client may reach, and translate the destination addresses.
package vpnfilter

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

const name = "meshd_vpn"

// Rules says who reaches what. A scope is a number other than zero that stands for some targets.
type Rules struct {
	Range   wellknown.VPNRange
	Clients []Client
	Targets []Target
	// Resolver is the port of the node's resolver, and Web has the TCP ports of its HTTP proxy.
	Resolver uint16
	Web      []uint16
}

// Client is a device.
type Client struct {
	Addr   netip.Addr
	Scopes []uint32
	// Inbound lets the targets call it. Web lets it call the proxy.
	Inbound, Web bool
}

// Target is a task or a virtual IP. A client needs one of its scopes.
type Target struct {
	Addr, Alias netip.Addr
	Scopes      [2]uint32
}

// Target returns the address that a packet of a client gets, and whether it passes.
func (r Rules) Target(from, to netip.Addr) (_ netip.Addr, allowed bool) {
	c := slices.IndexFunc(r.Clients, func(c Client) bool { return c.Addr == from })
	t := slices.IndexFunc(r.Targets, func(t Target) bool { return t.Alias == to || t.Addr == to })
	if c < 0 || t < 0 {
		return to, false
	}
	has := func(s uint32) bool { return slices.Contains(r.Clients[c].Scopes, s) }
	return r.Targets[t].Addr, slices.ContainsFunc(r.Targets[t].Scopes[:], has)
}

// The sets and maps.
const (
	addrs, aliases       = "addresses", "aliases"
	grants, inbound, web = "grants", "inbound", "web"
)

func scopes(i int) string { return fmt.Sprint("scopes", i) }

// Put replaces the rules in the calling thread's network namespace. Connections keep their translations.
func Put(r Rules) error {
	return table.Change("table "+name, func(c *nftables.Conn) error {
		if err := table.Remove(c, name, table.IPv4); err != nil {
			return err
		}
		t := c.AddTable(&nftables.Table{Name: name, Family: table.IPv4})
		err := r.addSets(c, t)
		r.addTranslations(c, t)
		r.addFilter(c, t)
		return err
	})
}

func (r Rules) addSets(c *nftables.Conn, t *nftables.Table) (err error) {
	elements := map[string][]nftables.SetElement{}
	add := func(set string, key, value []byte) {
		elements[set] = append(elements[set], nftables.SetElement{Key: key, Val: value})
	}
	for _, to := range r.Targets {
		add(addrs, to.Alias.AsSlice(), to.Addr.AsSlice())
		add(aliases, to.Addr.AsSlice(), to.Alias.AsSlice())
		for i, scope := range to.Scopes {
			add(scopes(i), to.Addr.AsSlice(), binary.NativeEndian.AppendUint32(nil, scope))
		}
	}
	for _, from := range r.Clients {
		for _, scope := range from.Scopes {
			add(grants, binary.NativeEndian.AppendUint32(from.Addr.AsSlice(), scope), nil)
		}
		if from.Inbound {
			add(inbound, from.Addr.AsSlice(), nil)
		}
		if from.Web {
			add(web, from.Addr.AsSlice(), nil)
		}
	}
	addr, scope := nftables.TypeIPAddr, nftables.TypeMark
	for _, s := range []nftables.Set{
		{Name: addrs, DataType: addr}, {Name: aliases, DataType: addr}, {Name: scopes(0), DataType: scope}, {Name: scopes(1), DataType: scope},
		{Name: inbound}, {Name: web}, {Name: grants, KeyType: nftables.MustConcatSetType(addr, scope)},
	} {
		s.Table, s.KeyType, s.IsMap = t, cmp.Or(s.KeyType, addr), s.DataType.Bytes > 0
		err = errors.Join(err, nftset.Create(c, &s, elements[s.Name]))
	}
	return err
}

func (r Rules) toNode() []expr.Any {
	return rule.Within(netip.PrefixFrom(r.Range.Node(), 32), rule.Destination)
}

func (r Rules) addTranslations(c *nftables.Conn, t *nftables.Table) {
	before := table.AddBase(c, t, "before", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, *nftables.ChainPriorityNATDest)
	after := table.AddBase(c, t, "after", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource)
	byMap := func(kind expr.NATType, a rule.Addr, set string) []expr.Any {
		return append(lookUp(a, set, rule.Register), &expr.NAT{Type: kind, Family: unix.NFPROTO_IPV4, RegAddrMin: rule.Register})
	}
	table.AddRule(c, before, "", rule.From(wellknown.VPNTunnel), byMap(expr.NATTypeDestNAT, rule.Destination, addrs))
	table.AddRule(c, after, "", rule.To(wellknown.VPNTunnel), byMap(expr.NATTypeSourceNAT, rule.Source, aliases))
	for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		table.AddRule(c, before, "", r.toNode(), rule.PortOf(protocol, rule.DestinationPort, wellknown.DNSPort), []expr.Any{
			&expr.Immediate{Register: rule.Register, Data: binary.BigEndian.AppendUint16(nil, r.Resolver)},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegProtoMin: rule.Register, Specified: true},
		})
	}
}

// addFilter judges each packet, and not only the first, since an address may pass to another stack. It sees the real addresses.
func (r Rules) addFilter(c *nftables.Conn, t *nftables.Table) {
	const original, reply = 0, 1
	chain := table.AddBase(c, t, "forward", nftables.ChainTypeFilter, nftables.ChainHookForward, *nftables.ChainPriorityFilter)
	accept := func(parts ...[]expr.Any) { table.AddRule(c, chain, "", slices.Concat(parts...), rule.Accept()) }
	from, to, fromTask := rule.From(wellknown.VPNTunnel), rule.To(wellknown.VPNTunnel), rule.From("eth")
	for i := range len(Target{}.Scopes) {
		accept(from, granted(rule.Source, rule.Destination, i))
		accept(fromTask, rule.Direction(reply), granted(rule.Destination, rule.Source, i))
		accept(fromTask, rule.Direction(original), rule.IsIn(rule.Destination.Load(false), inbound), granted(rule.Destination, rule.Source, i))
	}
	accept(rule.From(wellknown.VPNLink+"\x00"), to, rule.Direction(reply))
	accept(from, r.toNode(), rule.Related())
	for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		accept(from, r.toNode(), rule.PortOf(protocol, rule.DestinationPort, r.Resolver))
	}
	for _, port := range r.Web {
		accept(from, r.toNode(), rule.PortOf(unix.IPPROTO_TCP, rule.DestinationPort, port), rule.IsIn(rule.Source.Load(false), web))
	}
	_, _, prohibited := rule.Prohibition(false)
	table.AddRule(c, chain, "", rule.InState(expr.CtStateBitINVALID), rule.Discard())
	table.AddRule(c, chain, "", rule.Protocol(unix.IPPROTO_TCP), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	table.AddRule(c, chain, "", []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: prohibited}})
}

// lookUp loads the value that a map has for an address.
func lookUp(a rule.Addr, set string, register uint32) []expr.Any {
	load := a.Load(false)
	load.DestRegister = register
	return []expr.Any{load, &expr.Lookup{SourceRegister: register, SetName: set, DestRegister: register, IsDestRegSet: true}}
}

// granted: <client> . (<target> map @scopes<i>) @grants. It takes the same time for any number of devices.
func granted(client, target rule.Addr, i int) []expr.Any {
	load := client.Load(false)
	load.DestRegister = unix.NFT_REG32_00
	return append(lookUp(target, scopes(i), unix.NFT_REG32_01), load, &expr.Lookup{SourceRegister: unix.NFT_REG32_00, SetName: grants})
}
