package nft

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// ExitTable marks the packets of containers with a fixed address for outgoing traffic, and translates them on their gateway.
const ExitTable = "meshd_egress"

// The marks of these packets, by which the overlay's routing rules choose a table.
const (
	// MarkUnsorted is on packets that ExitTable has not seen yet. The other marks have the same first byte.
	MarkUnsorted = 0x65000000
	// markDirect is on packets that need no gateway, and markRefused on those that have none.
	markDirect, markRefused = MarkUnsorted + 1, MarkUnsorted + 2
	// MarkGateway is on packets whose gateway is this node. The marks after it, within MaskGateways, stand for other nodes.
	MarkGateway  = 0x65010000
	MaskGateways = 0xffff0000
	// MaskExit covers what all these marks share.
	MaskExit = 0xff000000
)

// Exits is the configuration of ExitTable.
type Exits struct {
	// MAC is the destination of frames between containers' nodes and gateways.
	MAC [6]byte
	// Subnets are those of the mesh network. Direct are further addresses that containers call without a gateway.
	Subnets []netip.Prefix
	Direct  []netip.Addr
	// Local has the containers of this node, with the marks of their gateways, or zero if they have none.
	Local map[netip.Addr]uint32
	// Remote has the containers of other nodes that may leave here, with the marks that packets from their nodes arrive with.
	Remote map[netip.Addr]uint32
	// Sources has the new source addresses of containers that leave here. Those without an entry are masqueraded by the main table.
	Sources map[netip.Addr]netip.Addr
}

// The sets and maps of ExitTable, beside setLocal.
const (
	setDirect   = "direct"
	setRemote   = "remotes"
	setSenders  = "senders" // setRemote with the marks
	mapGateways = "gateways"
	mapSources  = "sources"
)

// exitTable is ExitTable for one IP version.
type exitTable struct {
	*wantedTable
	source, destination *expr.Payload
	// near are the destinations that mean something else on each node.
	near []netip.Prefix
}

func (e Exits) table(v6 bool) exitTable {
	t := exitTable{wantedTable: newWantedTable(&nftables.Table{Name: ExitTable, Family: family(v6)})}
	kind, source := nftables.TypeIPAddr, uint32(source4)
	if v6 {
		kind, source = nftables.TypeIP6Addr, source6
	}
	t.source = &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: source, Len: kind.Bytes}
	t.destination = &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: source + kind.Bytes, Len: kind.Bytes}
	for _, p := range append(Prefixes("169.254.0.0/16 224.0.0.0/3 fe80::/10 ff00::/8"), e.Subnets...) {
		if p.Addr().Is6() == v6 {
			t.near = append(t.near, p)
		}
	}
	t.addSets(e, kind)
	t.addMarks(e.MAC)
	t.addChecks(v6)
	return t
}

func (t exitTable) unused() bool {
	return len(t.sets[setLocal].elements)+len(t.sets[setRemote].elements) == 0
}

func (t exitTable) addSets(e Exits, kind nftables.SetDatatype) {
	for _, name := range []string{setDirect, setLocal, setRemote} {
		t.addSet(nftables.Set{Name: name, KeyType: kind})
	}
	t.addSet(nftables.Set{Name: setSenders, KeyType: nftables.MustConcatSetType(kind, nftables.TypeMark), Concatenation: true})
	t.addSet(nftables.Set{Name: mapGateways, KeyType: kind, IsMap: true, DataType: nftables.TypeMark})
	t.addSet(nftables.Set{Name: mapSources, KeyType: kind, IsMap: true, DataType: kind})
	add := func(set string, a netip.Addr, suffix, value string) {
		if a.BitLen() == 8*int(kind.Bytes) {
			t.sets[set].elements[string(a.AsSlice())+suffix] = value
		}
	}
	for _, a := range e.Direct {
		add(setDirect, a, "", "")
	}
	for a, mark := range e.Local {
		if mark == 0 {
			mark = markRefused
		}
		add(setLocal, a, "", "")
		add(mapGateways, a, "", markText(mark))
	}
	for a, mark := range e.Remote {
		add(setRemote, a, "", "")
		add(setSenders, a, markText(mark), "")
	}
	for a, source := range e.Sources {
		add(mapSources, a, "", string(source.AsSlice()))
	}
}

func markText(mark uint32) string { return string(binaryutil.NativeEndian.PutUint32(mark)) }

// addMarks adds the rules before routing. Both directions of a connection get the same mark, which the reverse path filter needs.
func (t exitTable) addMarks(mac [6]byte) {
	sent, tunnelled := t.addChain("sent"), t.addChain("tunnelled")
	arrive := t.addHook("arrive", nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle-1) // before EdgeTable
	arrive.add(from(hostDevices), isIn(t.source, setLocal), goTo(sent.Name))
	arrive.add(from(tunnelDevice+"\x00"), []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseLLHeader, Len: etherSize},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: mac[:]},
	}, goTo(tunnelled.Name))

	sent.add(markAs(markDirect), direction(reply), accept())
	sent.add(isIn(t.destination, setDirect), accept())
	tunnelled.add(direction(reply), markByGateway(t.destination), accept())
	for _, p := range t.near {
		sent.add(within(p, destination4, destination6), accept())
		tunnelled.add(within(p, destination4, destination6), drop())
	}
	sent.add(markByGateway(t.source))
	tunnelled.add([]expr.Any{
		t.source, &expr.Meta{Key: expr.MetaKeyMARK, Register: register + t.source.Len/4}, &expr.Lookup{SourceRegister: register, SetName: setSenders},
	}, direction(original), markAs(MarkGateway), accept())
	tunnelled.add(drop())

	responses := t.addHook("responses", nftables.ChainHookPrerouting, *nftables.ChainPriorityNATDest+1)
	responses.add(isIn(t.destination, setRemote), fromOthers(), direction(reply), markAs(MarkGateway))
	responses.add(isIn(t.destination, setLocal), markIs(^uint32(0), expr.CmpOpEq, 0), markAs(markDirect)) // or a routing rule may drop it
	own := t.addHook("own_responses", nftables.ChainHookOutput, *nftables.ChainPriorityNATDest+1)
	own.Type = nftables.ChainTypeRoute
	own.add(isIn(t.destination, setRemote), direction(reply), markIs(MaskExit, expr.CmpOpNeq, MarkPrefix), markAs(MarkGateway))
}

// addChecks adds the rules after routing. Other programs may have changed marks and routes.
func (t exitTable) addChecks(v6 bool) {
	here := markIs(^uint32(0), expr.CmpOpEq, MarkGateway)
	routed := t.addChain("routed")
	cross := t.addHook("cross", nftables.ChainHookForward, *nftables.ChainPriorityFilter-1)
	cross.add(direction(reply), accept())
	cross.add(from(hostDevices), isIn(t.source, setLocal), goTo(routed.Name))
	cross.add(here, goTo(routed.Name))
	cross.add(isIn(t.source, setRemote), toOthers(), drop())

	routed.add(markIs(^uint32(0), expr.CmpOpEq, markDirect), accept())
	routed.add(here, toOthers(), accept())
	routed.add(from(hostDevices), to(tunnelDevice+"\x00"), accept())
	routed.add([]expr.Any{&expr.Counter{}, &expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH}}) // code 0: the network, or no route

	translate := t.addHook("translate", nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource-10)
	translate.Type = nftables.ChainTypeNAT
	translate.add(here, []expr.Any{
		t.source, &expr.Lookup{SourceRegister: register, DestRegister: register, IsDestRegSet: true, SetName: mapSources},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(family(v6)), RegAddrMin: register},
	})

	leave := t.addHook("leave", nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource+1)
	for _, p := range t.near {
		leave.add(here, toOthers(), within(p, source4, source6), drop()) // not translated
	}
	leave.add(exitMarked(), markAs(0)) // or the tunnel's outer packet would be routed into the tunnel again
}

// exitMarked matches packets that ExitTable has marked.
func exitMarked() []expr.Any { return markIs(MaskExit, expr.CmpOpEq, MarkUnsorted) }

// markIs: meta mark & <mask> <op> <value>.
func markIs(mask uint32, op expr.CmpOp, value uint32) []expr.Any {
	return append([]expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: register}}, masked(mask, op, value)...)
}

// markAs: meta mark set <mark>.
func markAs(mark uint32) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: register, Data: []byte(markText(mark))},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register, SourceRegister: true},
	}
}

// markByGateway: meta mark set <container> map @gateways.
func markByGateway(container *expr.Payload) []expr.Any {
	return markBySender(mapGateways, container.Offset, container.Len)
}
