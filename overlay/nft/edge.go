package nft

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// Edge is the configuration of EdgeTable's rules, which also use the sets of edgeset.go. Lists are Keys, so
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
	// Resolver is Egress.Resolver, or zero if there are no gateways.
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
	return change("table "+EdgeTable, func(c *nftables.Conn) error {
		former, err := formerSets(c)
		if err != nil {
			return err
		}
		t := c.AddTable(edgeTable())
		for _, s := range edgeSets() {
			if err := c.AddSet(s, nil); err != nil {
				return fmt.Errorf("nftables: set %s: %w", s.Name, err)
			}
		}
		chains := map[string]*nftables.Chain{}
		for _, ch := range edgeChains(t) {
			chains[ch.Name] = c.AddChain(ch)
			c.FlushChain(ch)
		}
		for _, s := range former {
			c.DelSet(s)
		}
		for _, r := range e.rules() {
			c.AddRule(&nftables.Rule{
				Table: t, Chain: chains[r.chain], Exprs: r.exprs,
				UserData: userdata.AppendString(nil, userdata.TypeComment, r.comment()),
			})
		}
		return nil
	})
}

func (r edgeRule) comment() string { return strings.TrimSpace(r.kind + " " + r.arg) }

// DeleteEdge removes the table with its sets. A missing table is no error.
func DeleteEdge() error {
	return change("table "+EdgeTable, func(c *nftables.Conn) error {
		_, err := remove(c, EdgeTable, edgeTable().Family)
		return err
	})
}

// EdgeOf reads the configuration of the rules, and what they have dropped since they were created, by reason.
// there says that the table exists. e is zero if the rules differ from what PutEdge creates.
func EdgeOf() (e Edge, drops map[string]uint64, there bool, err error) {
	c, err := nftables.New()
	if err != nil {
		return e, nil, false, fmt.Errorf("nftables: %w", err)
	}
	t, err := find(c, EdgeTable, edgeTable().Family)
	if err != nil || t == nil {
		return e, nil, false, err
	}
	drops = map[string]uint64{}
	var found []string
	args := map[string][]string{}
	for _, ch := range edgeChains(t) {
		rules, _ := c.GetRules(t, ch) // a missing chain has no rules
		for _, r := range rules {
			comment := commentIn(r.UserData)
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
		e.Resolver = resolverIn(queries[0])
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
	networks, mesh := Prefixes(e.Networks), Prefixes(e.Mesh)
	container, tunnel := from(hostDevices), from(tunnelDevice+"\x00")
	toContainer, toTunnel := to(hostDevices), to(tunnelDevice+"\x00")
	port := strconv.Itoa(int(e.Port))

	add(edgeArrive, "forged-mac", "", container, notAllowed(setMACs), drop())
	add(edgeArrive, "own-link", "", container, inside(netip.MustParsePrefix("fe80::/10"), source4, source6), discard()) // neighbour discovery and the like
	out = append(out, e.groupRules()...)
	out = append(out, e.rangeHooks(edgeArrive)...)
	add(edgeArrive, "forged-address", "4", container, isFamily(false), notAllowed(setAddrs4), drop())
	add(edgeArrive, "forged-address", "6", container, isFamily(true), notAllowed(setAddrs6), drop())
	add(edgeArrive, kindTunnel, port, container, udpPort(destinationPort, e.Port), drop())
	for _, s := range Prefixes(e.Sealed) {
		add(edgeArrive, kindSealed, s.String(), tunnel, inside(s, source4, source6), drop())
	}
	// A UDP client may switch to another node at any time.
	add(edgeArrive, "entry", "", tunnel, direction(original), noEntryNode(), markConnection())
	add(edgeArrive, "entry", "udp", tunnel, direction(original), protocol(unix.IPPROTO_UDP), markConnection())
	add(edgeArrive, "entry", "answers", tunnel, direction(reply), unmark()) // replies are routed by their destination address
	add(edgeArrive, "return", "2", container, direction(reply), markByConnection())
	add(edgeArrive, "answers", "", direction(reply), unrelated(), accept())
	for _, s := range networks { // only packets with both addresses in a network are routed into it
		add(edgeArrive, "closed", s.String(), fromOthers(), inside(s, source4, source6), inside(s, destination4, destination6), drop())
	}
	for _, s := range networks {
		add(edgeArrive, kindSameNetwork, s.String(), inside(s, source4, source6), inside(s, destination4, destination6), accept())
	}
	for _, s := range networks {
		add(edgeArrive, "foreign-network", "from "+s.String(), container, inside(s, source4, source6), drop())
	}
	add(edgeArrive, "errors", "", notFrom(hostDevices), direction(reply), accept())
	add(edgeArrive, "errors", "4", isFamily(false), direction(reply), receivedByItself(setAddrs4), accept())
	add(edgeArrive, "errors", "6", isFamily(true), direction(reply), receivedByItself(setAddrs6), accept())
	for _, g := range Prefixes(e.Gateways) {
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			arg := fmt.Sprintf("%s %d %d", g, protocol, e.Resolver)
			add(edgeArrive, kindQuery, arg, container, inside(g, destination4, destination6), portOf(protocol, destinationPort, e.Resolver), accept())
		}
	}
	add(edgeArrive, "internal", "4", container, isFamily(false), isolated(setIsolated4, source4, 4), refuse())
	add(edgeArrive, "internal", "6", container, isFamily(true), isolated(setIsolated6, source6, 16), refuse())
	for _, g := range Prefixes(e.Gateways) {
		add(edgeArrive, kindGateway, g.String(), container, inside(g, destination4, destination6), accept())
	}
	for _, g := range Prefixes(e.Gateways) { // the tunnel leads to containers, not to the node's own processes
		add(edgeArrive, "no-endpoint", g.String(), tunnel, inside(g, destination4, destination6), drop())
	}
	for _, s := range mesh {
		add(edgeArrive, "isolated", s.String(), container, inside(s, destination4, destination6), drop())
	}
	for _, s := range mesh {
		add(edgeArrive, kindWorld, s.String(), container, inside(s, source4, source6), accept())
		add(edgeArrive, "ingress", s.String(), tunnel, inside(s, destination4, destination6), accept())
	}
	add(edgeArrive, "exit", "", tunnel, exitMarked(), accept())
	add(edgeArrive, "foreign-network", "", container, drop())
	add(edgeArrive, "relay", "", from(ownDevice), protocol(wellknown.RelayProtocol), discard())
	add(edgeArrive, "no-endpoint", "", from(ownDevice), drop()) // from the tunnel, or out of WireGuard

	out = append(out, e.rangeHooks(edgeTunnel)...)
	add(edgeTunnel, kindTunnel, port+" 4", udpPort(destinationPort, e.Port), isFamily(false), notPeer(setPeers4, source4, 4), drop())
	add(edgeTunnel, kindTunnel, port+" 6", udpPort(destinationPort, e.Port), isFamily(true), notPeer(setPeers6, source6, 16), drop())
	add(edgeTunnel, "sender", "4", udpPort(destinationPort, e.Port), isFamily(false), markBySender(setMarks4, source4, 4))
	add(edgeTunnel, "sender", "6", udpPort(destinationPort, e.Port), isFamily(true), markBySender(setMarks6, source6, 16))

	out = append(out, e.rangeHooks(edgeCross)...)
	for _, device := range ownDevices() { // a connection outlives its range, and its responses would take the default route
		add(edgeCross, "no-endpoint", "once routed "+device, routedConnection(), from(device), toOthers(), drop())
	}
	add(edgeCross, "no-endpoint", "through", tunnel, toTunnel, drop())
	for _, device := range []struct {
		name string
		to   []expr.Any
	}{{"containers", toContainer}, {"tunnel", toTunnel}} {
		add(edgeCross, "answers", device.name, fromOthers(), device.to, direction(reply), accept())
		add(edgeCross, "published", device.name, fromOthers(), device.to, translated(), accept())
		add(edgeCross, "closed", device.name, fromOthers(), device.to, drop())
	}
	add(edgeCross, "answers", "out", tunnel, toOthers(), direction(reply), accept())
	add(edgeCross, "exit", "", tunnel, exitMarked(), accept())
	add(edgeCross, "no-endpoint", "out", tunnel, toOthers(), drop())

	out = append(out, e.rangeHooks(edgeSend)...)
	for _, s := range networks { // of the node's own packets, only the refusals of PolicyTable enter a network
		into := inside(s, destination4, destination6)
		add(edgeSend, "refusal", s.String(), into, within(s, source4, source6), related(), prohibited(s.Addr().Is6()), accept())
		for _, device := range ownDevices() {
			add(edgeSend, "no-endpoint", device+" "+s.String(), to(device), into, compare(expr.CmpOpNeq, s, expr.PayloadBaseNetworkHeader, source4, source6), drop())
		}
	}
	for _, s := range networks { // the node's errors about packets of a network would go to a machine outside
		add(edgeSend, "no-endpoint", "about "+s.String(), inside(s, destination4, destination6), related(), quotesPacketTo(s), drop())
	}
	for _, s := range mesh {
		add(edgeSend, "no-endpoint", s.String(), inside(s, destination4, destination6), toOurs(), toOthers(), drop())
	}
	add(edgeLeave, "unmark", "", toTunnel, unmark()) // or the tunnel's outer packet would be routed into the tunnel again
	return slices.Concat(out, e.rangeHooks(edgeLeave), e.rangeRules())
}
