package bridge

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Edge is the configuration of EdgeTable's rules, which also use the sets of sets.go. Lists are Keys, so
// that values are comparable.
type Edge struct {
	// Port is the tunnel's UDP port.
	Port uint16
	// Networks are the subnets of networks whose containers reach each other. Mesh are those of the mesh
	// network, which leads to the node and to the world. Gateways are the node's addresses on it.
	Networks, Mesh, Gateways string
	// Sealed are the subnets of encrypted networks. Their packets are accepted from WireGuard devices only.
	Sealed string
	// Multicast are the subnets of networks with multicast.
	Multicast string
	// Ranges is a RangesKey.
	Ranges string
	// Resolver is nft.Masquerade.Resolver, or zero if there are no gateways.
	Resolver uint16
}

// The chains of EdgeTable. Packets are checked on arrival, between connection tracking and address
// translation, so that access to a virtual IP depends on the address that the client called.
const (
	edgeArrive = "arrive"
	edgeTunnel = "tunnel"
	edgeCross  = "cross"
	edgeSend   = "send"
	edgeLeave  = "leave"
	// edgeErrors accepts the ICMP errors of containers. It is not among edgeChains, because the library cannot read its rules.
	edgeErrors = "errors"
)

func edgeChains(t *nftables.Table) []*nftables.Chain {
	chain := func(name string, hook *nftables.ChainHook, priority *nftables.ChainPriority) *nftables.Chain {
		return &nftables.Chain{Name: name, Table: t, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: priority}
	}
	return []*nftables.Chain{
		chain(edgeArrive, nftables.ChainHookPrerouting, nftables.ChainPriorityMangle),
		chain(edgeTunnel, nftables.ChainHookInput, nftables.ChainPriorityRaw),
		chain(edgeCross, nftables.ChainHookForward, nftables.ChainPriorityFilter),
		chain(edgeSend, nftables.ChainHookOutput, nftables.ChainPriorityFilter),
		chain(edgeLeave, nftables.ChainHookPostrouting, nftables.ChainPriorityMangle),
		{Name: edgeFromRange, Table: t}, {Name: edgeToRange, Table: t},
	}
}

// edgeRule is a rule that is identified by a comment with its kind and argument. Where kind is a reason of
// datapath.Drops, the rule counts what it drops.
type edgeRule struct {
	chain, kind, arg string
	exprs            []expr.Any
}

// The kinds whose arguments EdgeOf reads.
const (
	kindSameNetwork = "fellows"
	kindWorld       = "world"
	kindGateway     = "gateway"
	kindTunnel      = "unknown-peer"
	kindSealed      = "not-encrypted"
)

// kindQuery accepts DNS queries to the node's resolver.
const kindQuery = "query"

// PutEdge replaces the rules in one transaction. The sets keep their elements.
func PutEdge(e Edge) error {
	return table.Change("table "+EdgeTable, func(c *nftables.Conn) error {
		t := c.AddTable(edgeTable())
		for _, s := range edgeSets() {
			if err := nftset.Create(c, s, nil); err != nil {
				return err
			}
		}
		chains := map[string]*nftables.Chain{}
		for _, ch := range edgeChains(t) {
			chains[ch.Name] = c.AddChain(ch)
			c.FlushChain(ch)
		}
		icmp := c.AddChain(&nftables.Chain{Name: edgeErrors, Table: t})
		c.FlushChain(icmp)
		for _, v6 := range []bool{false, true} {
			table.AddRule(c, icmp, "", receivedByItself(v6), rule.Accept())
		}
		for _, r := range e.rules() {
			table.AddRule(c, chains[r.chain], r.comment(), r.exprs)
		}
		return nil
	})
}

func (r edgeRule) comment() string { return strings.TrimSpace(r.kind + " " + r.arg) }

// DeleteEdge removes the table with its sets. A missing table is no error.
func DeleteEdge() error { return table.Delete(EdgeTable, edgeTable().Family) }

// EdgeOf reads the configuration of the rules, and what they have dropped since they were created, by reason.
// there says that the table exists. e is zero if the rules differ from what PutEdge creates.
func EdgeOf() (e Edge, drops map[string]uint64, there bool, err error) {
	c := new(nftables.Conn)
	t, err := table.Find(c, EdgeTable, edgeTable().Family)
	if err != nil || t == nil {
		return e, nil, false, err
	}
	drops = map[string]uint64{}
	var found []string
	args := map[string][]string{}
	for _, ch := range edgeChains(t) {
		rules, _ := c.GetRules(t, ch) // a missing chain has no rules
		for _, r := range rules {
			comment := table.CommentIn(r.UserData)
			found = append(found, ch.Name+" "+comment)
			kind, arg, _ := strings.Cut(comment, " ")
			args[kind] = append(args[kind], arg)
			for _, x := range r.Exprs {
				if n, ok := x.(*expr.Counter); ok {
					drops[kind] += n.Packets
				}
			}
		}
	}
	e = Edge{Networks: strings.Join(args[kindSameNetwork], " "), Mesh: strings.Join(args[kindWorld], " "), Gateways: strings.Join(args[kindGateway], " "), Sealed: strings.Join(args[kindSealed], " ")}
	e.Multicast = strings.Join(slices.Compact(args[kindRelayed]), " ")
	if tunnels := args[kindTunnel]; len(tunnels) > 0 {
		port, _ := strconv.ParseUint(tunnels[0], 10, 16)
		e.Port = uint16(port)
	}
	if queries := args[kindQuery]; len(queries) > 0 {
		e.Resolver = rule.ResolverIn(queries[0])
	}
	e.Ranges = strings.Join(args[kindRange], ",")
	var want []string
	for _, r := range e.rules() {
		want = append(want, r.chain+" "+r.comment())
	}
	if !slices.Equal(found, want) {
		e = Edge{}
	}
	return e, drops, true, nil
}

// rules returns the rules in order. EdgeOf reads the chains in the order of edgeChains.
func (e Edge) rules() []edgeRule {
	var out []edgeRule
	add := func(chain, kind, arg string, parts ...[]expr.Any) {
		out = append(out, edgeRule{chain, kind, arg, slices.Concat(parts...)})
	}
	networks, mesh := rule.Prefixes(e.Networks), rule.Prefixes(e.Mesh)
	container, tunnel := rule.From(rule.HostDevices), rule.From(rule.TunnelDevice+"\x00")
	toContainer, toTunnel := rule.To(rule.HostDevices), rule.To(rule.TunnelDevice+"\x00")
	port := strconv.Itoa(int(e.Port))

	add(edgeArrive, "forged-mac", "", container, notAllowed(setMACs), rule.Drop())
	add(edgeArrive, "own-link", "", container, rule.Inside(netip.MustParsePrefix("fe80::/10"), rule.Source), rule.Discard()) // neighbour discovery and the like
	out = append(out, e.groupRules()...)
	out = append(out, e.rangeHooks(edgeArrive)...)
	add(edgeArrive, "forged-address", "4", container, rule.IsFamily(false), notAllowed(setAddrs4), rule.Drop())
	add(edgeArrive, "forged-address", "6", container, rule.IsFamily(true), notAllowed(setAddrs6), rule.Drop())
	add(edgeArrive, kindTunnel, port, container, rule.UDPPort(rule.DestinationPort, e.Port), rule.Drop())
	for _, s := range rule.Prefixes(e.Sealed) {
		add(edgeArrive, kindSealed, s.String(), tunnel, rule.Inside(s, rule.Source), rule.Drop())
	}
	// A UDP client may switch to another node at any time.
	add(edgeArrive, "entry", "", tunnel, rule.Direction(rule.Original), noEntryNode(), markConnection())
	add(edgeArrive, "entry", "udp", tunnel, rule.Direction(rule.Original), rule.Protocol(unix.IPPROTO_UDP), markConnection())
	add(edgeArrive, "entry", "answers", tunnel, rule.Direction(rule.Reply), unmark()) // replies are routed by their destination address
	add(edgeArrive, "return", "2", container, rule.Direction(rule.Reply), rule.MarkByConnection())
	add(edgeArrive, "answers", "", rule.Direction(rule.Reply), rule.Unrelated(), rule.Accept())
	for _, s := range networks { // only packets with both addresses in a network are routed into it
		add(edgeArrive, "closed", s.String(), rule.FromOthers(), rule.Inside(s, rule.Source), rule.Inside(s, rule.Destination), rule.Drop())
	}
	for _, s := range networks {
		add(edgeArrive, kindSameNetwork, s.String(), rule.Inside(s, rule.Source), rule.Inside(s, rule.Destination), rule.Accept())
	}
	for _, s := range networks {
		add(edgeArrive, "foreign-network", "from "+s.String(), container, rule.Inside(s, rule.Source), rule.Drop())
	}
	add(edgeArrive, "errors", "", rule.NotFrom(rule.HostDevices), rule.Direction(rule.Reply), rule.Accept())
	add(edgeArrive, "errors", "of containers", rule.Direction(rule.Reply), rule.Jump(edgeErrors))
	for _, g := range rule.Prefixes(e.Gateways) {
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			arg := fmt.Sprintf("%s %d %d", g, protocol, e.Resolver)
			add(edgeArrive, kindQuery, arg, container, rule.Inside(g, rule.Destination), rule.PortOf(protocol, rule.DestinationPort, e.Resolver), rule.Accept())
		}
	}
	add(edgeArrive, "internal", "4", container, rule.IsFamily(false), rule.IsIn(rule.Source.Load(false), setIsolated4), rule.Refuse())
	add(edgeArrive, "internal", "6", container, rule.IsFamily(true), rule.IsIn(rule.Source.Load(true), setIsolated6), rule.Refuse())
	for _, g := range rule.Prefixes(e.Gateways) {
		add(edgeArrive, kindGateway, g.String(), container, rule.Inside(g, rule.Destination), rule.Accept())
	}
	for _, g := range rule.Prefixes(e.Gateways) { // the tunnel leads to containers, not to the node's own processes
		add(edgeArrive, "no-endpoint", g.String(), tunnel, rule.Inside(g, rule.Destination), rule.Drop())
	}
	for _, s := range mesh {
		add(edgeArrive, "isolated", s.String(), container, rule.Inside(s, rule.Destination), rule.Drop())
	}
	for _, s := range mesh {
		add(edgeArrive, kindWorld, s.String(), container, rule.Inside(s, rule.Source), rule.Accept())
		add(edgeArrive, "ingress", s.String(), tunnel, rule.Inside(s, rule.Destination), rule.Accept())
	}
	add(edgeArrive, "exit", "", tunnel, rule.EgressMarked(), rule.Accept())
	add(edgeArrive, "foreign-network", "", container, rule.Drop())
	add(edgeArrive, "inside", "", rule.From(rule.WireGuardDevices), rule.Inside(wellknown.InsidePrefix(), rule.Destination), rule.Accept())
	add(edgeArrive, "relay", "", rule.From(rule.OwnDevice), rule.Protocol(wellknown.RelayProtocol), rule.Discard())
	add(edgeArrive, "no-endpoint", "", rule.From(rule.OwnDevice), rule.Drop()) // from the tunnel, or out of WireGuard

	out = append(out, e.rangeHooks(edgeTunnel)...)
	add(edgeTunnel, kindTunnel, port+" 4", rule.UDPPort(rule.DestinationPort, e.Port), rule.IsFamily(false), rule.NotIn(rule.Source.Load(false), setPeers4), rule.Drop())
	add(edgeTunnel, kindTunnel, port+" 6", rule.UDPPort(rule.DestinationPort, e.Port), rule.IsFamily(true), rule.NotIn(rule.Source.Load(true), setPeers6), rule.Drop())
	add(edgeTunnel, "sender", "4", rule.UDPPort(rule.DestinationPort, e.Port), rule.IsFamily(false), rule.MarkByMap(rule.Source.Load(false), setMarks4))
	add(edgeTunnel, "sender", "6", rule.UDPPort(rule.DestinationPort, e.Port), rule.IsFamily(true), rule.MarkByMap(rule.Source.Load(true), setMarks6))

	out = append(out, e.rangeHooks(edgeCross)...)
	for _, device := range rule.OwnDevices() { // a connection outlives its range, and its responses would take the default route
		add(edgeCross, "no-endpoint", "once routed "+device, rule.RoutedConnection(), rule.From(device), rule.ToOthers(), rule.Drop())
	}
	add(edgeCross, "no-endpoint", "through", tunnel, toTunnel, rule.Drop())
	for _, device := range []struct {
		name string
		to   []expr.Any
	}{{"containers", toContainer}, {"tunnel", toTunnel}} {
		add(edgeCross, "answers", device.name, rule.FromOthers(), device.to, rule.Direction(rule.Reply), rule.Accept())
		add(edgeCross, "published", device.name, rule.FromOthers(), device.to, rule.Translated(), rule.Accept())
		add(edgeCross, "closed", device.name, rule.FromOthers(), device.to, rule.Drop())
	}
	add(edgeCross, "answers", "out", tunnel, rule.ToOthers(), rule.Direction(rule.Reply), rule.Accept())
	add(edgeCross, "exit", "", tunnel, rule.EgressMarked(), rule.Accept())
	add(edgeCross, "no-endpoint", "out", tunnel, rule.ToOthers(), rule.Drop())

	out = append(out, e.rangeHooks(edgeSend)...)
	for _, s := range networks { // of the node's own packets, only the refusals of policyfilter.Table enter a network
		into := rule.Inside(s, rule.Destination)
		add(edgeSend, "refusal", s.String(), into, rule.Within(s, rule.Source), rule.Related(), rule.Prohibited(s.Addr().Is6()), rule.Accept())
		for _, device := range rule.OwnDevices() {
			add(edgeSend, "no-endpoint", device+" "+s.String(), rule.To(device), into, rule.NotWithin(s, rule.Source), rule.Drop())
		}
	}
	for _, s := range networks { // the node's errors about packets of a network would go to a machine outside
		add(edgeSend, "no-endpoint", "about "+s.String(), rule.Inside(s, rule.Destination), rule.Related(), rule.Within(s, rule.QuotedDestination), rule.Drop())
	}
	for _, s := range mesh {
		add(edgeSend, "no-endpoint", s.String(), rule.Inside(s, rule.Destination), rule.NotToLoopback(), rule.ToOthers(), rule.Drop())
	}
	add(edgeLeave, "unmark", "", toTunnel, unmark()) // or the tunnel's outer packet would be routed into the tunnel again
	return slices.Concat(out, e.rangeHooks(edgeLeave), e.rangeRules())
}

// EdgeTable isolates networks on nodes without eBPF, where the kernel itself forwards containers' packets. It
// does what datapath/bpf/overlay.c does on other nodes.
const EdgeTable = "meshd_edge"

func edgeTable() *nftables.Table {
	return &nftables.Table{Name: EdgeTable, Family: nftables.TableFamilyINet}
}
