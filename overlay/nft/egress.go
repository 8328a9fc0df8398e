package nft

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// EgressTable marks the packets of containers with a fixed address for outgoing traffic, and translates them on their gateway.
const EgressTable = "meshd_egress"

// Egress is the configuration of EgressTable.
type Egress struct {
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

// The sets and maps of EgressTable.
const (
	setLocal    = "locals"
	setDirect   = "direct"
	setRemote   = "remotes"
	setSenders  = "senders" // setRemote with the marks
	mapGateways = "gateways"
	mapSources  = "sources"
)

// egressTable is EgressTable for one IP version.
type egressTable struct {
	*table.Wanted
	source, destination *expr.Payload
	// near are the destinations that mean something else on each node.
	near []netip.Prefix
}

func (e Egress) table(v6 bool) egressTable {
	t := egressTable{Wanted: table.New(&nftables.Table{Name: EgressTable, Family: table.Family(v6)})}
	t.source, t.destination = rule.Source.Load(v6), rule.Destination.Load(v6)
	for _, p := range append(rule.Prefixes("169.254.0.0/16 224.0.0.0/3 fe80::/10 ff00::/8"), e.Subnets...) {
		if p.Addr().Is6() == v6 {
			t.near = append(t.near, p)
		}
	}
	t.addSets(e, rule.AddrType(v6))
	t.addMarks(e.MAC)
	t.addChecks(v6)
	return t
}

func (t egressTable) unused() bool {
	return len(t.Sets[setLocal].Elements)+len(t.Sets[setRemote].Elements) == 0
}

func (t egressTable) addSets(e Egress, kind nftables.SetDatatype) {
	for _, name := range []string{setDirect, setLocal, setRemote} {
		t.AddSet(nftables.Set{Name: name, KeyType: kind})
	}
	t.AddSet(nftables.Set{Name: setSenders, KeyType: nftables.MustConcatSetType(kind, nftables.TypeMark), Concatenation: true})
	t.AddSet(nftables.Set{Name: mapGateways, KeyType: kind, IsMap: true, DataType: nftables.TypeMark})
	t.AddSet(nftables.Set{Name: mapSources, KeyType: kind, IsMap: true, DataType: kind})
	add := func(set string, a netip.Addr, suffix, value string) {
		if a.BitLen() == 8*int(kind.Bytes) {
			t.Sets[set].Elements[string(a.AsSlice())+suffix] = value
		}
	}
	for _, a := range e.Direct {
		add(setDirect, a, "", "")
	}
	for a, mark := range e.Local {
		if mark == 0 {
			mark = rule.MarkRefused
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
func (t egressTable) addMarks(mac [6]byte) {
	sent, tunnelled := t.AddChain("sent"), t.AddChain("tunnelled")
	arrive := t.AddHook("arrive", nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle-1) // before bridge.EdgeTable
	arrive.Add(rule.From(rule.HostDevices), rule.IsIn(t.source, setLocal), rule.GoTo(sent.Name))
	arrive.Add(rule.From(rule.TunnelDevice+"\x00"), []expr.Any{
		&expr.Payload{DestRegister: rule.Register, Base: expr.PayloadBaseLLHeader, Len: rule.EtherSize},
		&expr.Cmp{Op: expr.CmpOpEq, Register: rule.Register, Data: mac[:]},
	}, rule.GoTo(tunnelled.Name))

	sent.Add(rule.PutMark(rule.MarkDirect), rule.Direction(rule.Reply), rule.Accept())
	sent.Add(rule.IsIn(t.destination, setDirect), rule.Accept())
	tunnelled.Add(rule.Direction(rule.Reply), rule.MarkByMap(t.destination, mapGateways), rule.Accept())
	for _, p := range t.near {
		sent.Add(rule.Within(p, rule.Destination), rule.Accept())
		tunnelled.Add(rule.Within(p, rule.Destination), rule.Drop())
	}
	sent.Add(rule.MarkByMap(t.source, mapGateways))
	tunnelled.Add([]expr.Any{
		t.source, &expr.Meta{Key: expr.MetaKeyMARK, Register: rule.Register + t.source.Len/4}, &expr.Lookup{SourceRegister: rule.Register, SetName: setSenders},
	}, rule.Direction(rule.Original), rule.PutMark(rule.MarkGateway), rule.Accept())
	tunnelled.Add(rule.Drop())

	responses := t.AddHook("responses", nftables.ChainHookPrerouting, *nftables.ChainPriorityNATDest+1)
	responses.Add(rule.IsIn(t.destination, setRemote), rule.FromOthers(), rule.Direction(rule.Reply), rule.PutMark(rule.MarkGateway))
	responses.Add(rule.IsIn(t.destination, setLocal), rule.MarkIs(^uint32(0), expr.CmpOpEq, 0), rule.PutMark(rule.MarkDirect)) // or a routing rule may drop it
	own := t.AddHook("own_responses", nftables.ChainHookOutput, *nftables.ChainPriorityNATDest+1)
	own.Type = nftables.ChainTypeRoute
	own.Add(rule.IsIn(t.destination, setRemote), rule.Direction(rule.Reply), rule.MarkIs(rule.MaskEgress, expr.CmpOpNeq, rule.MarkPrefix), rule.PutMark(rule.MarkGateway))
}

// addChecks adds the rules after routing. Other programs may have changed marks and routes.
func (t egressTable) addChecks(v6 bool) {
	here := rule.MarkIs(^uint32(0), expr.CmpOpEq, rule.MarkGateway)
	routed := t.AddChain("routed")
	cross := t.AddHook("cross", nftables.ChainHookForward, *nftables.ChainPriorityFilter-1)
	cross.Add(rule.Direction(rule.Reply), rule.Accept())
	cross.Add(rule.From(rule.HostDevices), rule.IsIn(t.source, setLocal), rule.GoTo(routed.Name))
	cross.Add(here, rule.GoTo(routed.Name))
	cross.Add(rule.IsIn(t.source, setRemote), rule.ToOthers(), rule.Drop())

	routed.Add(rule.MarkIs(^uint32(0), expr.CmpOpEq, rule.MarkDirect), rule.Accept())
	routed.Add(here, rule.ToOthers(), rule.Accept())
	routed.Add(rule.From(rule.HostDevices), rule.To(rule.TunnelDevice+"\x00"), rule.Accept())
	routed.Add([]expr.Any{&expr.Counter{}, &expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH}}) // code 0: the network, or no route

	translate := t.AddHook("translate", nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource-10)
	translate.Type = nftables.ChainTypeNAT
	translate.Add(here, []expr.Any{
		t.source, &expr.Lookup{SourceRegister: rule.Register, DestRegister: rule.Register, IsDestRegSet: true, SetName: mapSources},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(table.Family(v6)), RegAddrMin: rule.Register},
	})

	leave := t.AddHook("leave", nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource+1)
	for _, p := range t.near {
		leave.Add(here, rule.ToOthers(), rule.Within(p, rule.Source), rule.Drop()) // not translated
	}
	leave.Add(rule.EgressMarked(), rule.PutMark(0)) // or the tunnel's outer packet would be routed into the tunnel again
}
