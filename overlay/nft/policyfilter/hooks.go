package policyfilter

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// policyTable is Table for one IP version. This file has the rules that do not depend on the state.
type policyTable struct {
	*table.Wanted
	v6 bool
	// source and destination load an address of the packet, and quoted the destination of the packet in an ICMP error.
	source, destination, quoted *expr.Payload
	addrType                    nftables.SetDatatype
}

// The base chains of Table.
const (
	policyLeave   = "leave"
	policyCross   = "cross"
	policySend    = "send"
	policyRefusal = "refusal"
)

// The sets and maps of Table. Their keys are addresses.
const (
	setKnown    = "known"     // all workloads; older kernels cannot use a map as a set
	setLocal    = "locals"    // containers of this node
	setIngress  = "ingresses" // the same, on the ingress network only
	setGuarded  = "guarded"   // workloads with a closed side, unless they are audited
	setAudited  = "audited"
	setGateways = "gateways"
	setNodes    = "nodes"      // including the gateways
	mapTo       = "allow_to"   // to the chain for connections from the address
	mapFrom     = "allow_from" // to the chain for connections to the address
)

// A direction says where a connection goes. It is also the name of the chain that checks such connections.
type direction string

const (
	// outward connections leave a container on the ingress network. They are checked before a published port is translated.
	outward direction = "outward"
	// inward connections enter a container on the ingress network.
	inward direction = "inward"
	// across connections stay within another network. They are checked once, after routing, since the kernel has no route for a refusal
	// before. A virtual IP has been translated by then, to an address with the same identity.
	across direction = "across"
)

func directions() []direction { return []direction{outward, inward, across} }

// refusal returns the name of the chain that records and refuses a connection.
func (w direction) refusal() string { return "refuse_" + string(w) }

// Chains that all directions share.
const (
	chainReject = "rejection"
	chainStrict = "strict"
)

func newPolicyTable(v6 bool, resolver uint16) *policyTable {
	t := &policyTable{Wanted: table.New(&nftables.Table{Name: Table, Family: table.Family(v6)}), v6: v6, addrType: rule.AddrType(v6)}
	t.source, t.destination, t.quoted = rule.Source.Load(v6), rule.Destination.Load(v6), rule.QuotedDestination.Load(v6)
	for _, name := range []string{setKnown, setLocal, setIngress, setGuarded, setAudited, setGateways, setNodes} {
		t.AddSet(nftables.Set{Name: name, KeyType: t.addrType})
	}
	for _, name := range []string{mapTo, mapFrom} {
		t.AddSet(nftables.Set{Name: name, KeyType: t.addrType, IsMap: true, DataType: nftables.TypeVerdict})
	}
	t.addHooks(resolver)
	t.addDirection(outward, policyEnd{t.source, mapTo})
	t.addDirection(inward, policyEnd{t.destination, mapFrom})
	t.addDirection(across, policyEnd{t.source, mapTo}, policyEnd{t.destination, mapFrom})
	t.addRefusals()
	t.addEvents()
	return t
}

func (t *policyTable) has(a netip.Addr) bool { return a.BitLen() == 8*int(t.addrType.Bytes) }

// addHooks adds the base chains. They accept known connections, and send each new one to the chain for its direction.
// Connection tracking confirms a connection only after its first packet has passed.
func (t *policyTable) addHooks(resolver uint16) {
	const afterEdge = 10
	leave := t.AddHook(policyLeave, nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle+afterEdge)
	cross := t.AddHook(policyCross, nftables.ChainHookForward, *nftables.ChainPriorityFilter+afterEdge)
	send := t.AddHook(policySend, nftables.ChainHookOutput, *nftables.ChainPriorityFilter+afterEdge)
	for _, c := range []*table.Chain{leave, cross, send} {
		c.Add(rule.Confirmed(), rule.MidStream(), rule.Accept()) // a SYN may find the entry of an earlier connection
		c.Add(rule.Confirmed(), rule.NotProtocol(unix.IPPROTO_TCP), rule.Accept())
	}
	leave.Add(rule.NotFrom(rule.HostDevices), rule.Accept())
	leave.Add(rule.RoutedPacket(), rule.Accept())
	leave.Add(rule.NotIn(t.source, setLocal), rule.Drop())
	for _, number := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		leave.Add(rule.PortOf(number, rule.DestinationPort, resolver), rule.IsIn(t.destination, setGateways), rule.Accept())
		send.Add(rule.InState(expr.CtStateBitUNTRACKED), rule.PortOf(number, rule.SourcePort, wellknown.DNSPort), rule.IsIn(t.source, setGateways), rule.Accept())
	}
	leave.Add(rule.IsIn(t.source, setIngress), rule.GoTo(string(outward)))

	cross.Add(rule.RoutedPacket(), rule.GoTo(chainRouted))
	// While routes are missing, packets for containers take the default route. They must not confirm a connection there.
	cross.Add(rule.To(rule.HostDevices), rule.NotIn(t.destination, setLocal), rule.Drop())
	cross.Add(rule.FromOthers(), rule.IsIn(t.source, setGateways), rule.Drop()) // IPv6 accepts the node's own address from outside
	cross.Add(rule.IsIn(t.destination, setIngress), rule.GoTo(string(inward)))
	cross.Add(rule.FromOthers(), rule.Accept()) // of other programs, or to a published port of a task on another node
	cross.Add(rule.IsIn(t.source, setIngress), rule.NotFrom(rule.TunnelDevice), rule.Accept())
	cross.Add(rule.From(rule.HostDevices), rule.ToOthers(), rule.Drop())
	cross.Add(rule.GoTo(string(across)))

	send.Add(rule.Related(), rule.Accept())
	send.Add(rule.IsIn(t.destination, setIngress), rule.GoTo(string(inward)))
	send.Add(rule.To(rule.HostDevices), rule.Drop())
}

// policyEnd is an end of a connection that can have rules: its address, and the map that leads to them.
type policyEnd struct {
	addr  *expr.Payload
	rules string
}

func (t *policyTable) addDirection(w direction, ends ...policyEnd) {
	decide, refuse := t.AddChain(string(w)), t.AddChain(w.refusal())
	for _, e := range ends {
		decide.Add(rule.IsIn(e.addr, setGuarded), rule.Jump(chainStrict))
		refuse.Add(rule.UnroutedPacket(), rule.NotIn(e.addr, setKnown), rule.Drop()) // the state that knows it may be about to arrive
	}
	for _, e := range ends {
		decide.Add([]expr.Any{e.addr, &expr.Lookup{SourceRegister: rule.Register, SetName: e.rules, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true}})
	}
	for _, e := range ends {
		decide.Add(rule.IsIn(e.addr, setAudited), rule.GoTo(eventKind{w, false}.name()))
	}
	refuse.Add(rule.Jump(eventKind{w, true}.name()))
	refuse.Add(rule.GoTo(chainReject))
}

// refusalWindow in a reset tells the eBPF load balancer of another node that policy has sent it, and not a failing task.
const refusalWindow = 0x6d70

func (t *policyTable) addRefusals() {
	// Connection tracking picks up a TCP connection from any packet. One that was ended would go on as if its server had opened it.
	strict := t.AddChain(chainStrict)
	strict.Add(rule.InState(expr.CtStateBitINVALID), rule.Drop())
	strict.Add(rule.MidStream(), rule.GoTo(chainReject))

	_, _, code := rule.Prohibition(t.v6)
	reject := t.AddChain(chainReject)
	reject.Add(rule.Protocol(unix.IPPROTO_TCP), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	reject.Add([]expr.Any{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: code}})

	// A refusal must come from the address that was called, and take the route of a response.
	const tcpWindow, tcpChecksum = 14, 16 // RFC 9293
	route := t.AddHook(policyRefusal, nftables.ChainHookOutput, *nftables.ChainPriorityMangle)
	route.Type = nftables.ChainTypeRoute
	route.Add(rule.Unrelated(), rule.Accept())
	route.Add(rule.RoutedConnection(), rule.Protocol(unix.IPPROTO_TCP), routeLikeConnection())
	route.Add(rule.RoutedConnection(), rule.Prohibited(t.v6), t.fromQuoted(), routeLikeConnection(), rule.Accept())
	route.Add(rule.Protocol(unix.IPPROTO_TCP), rule.IsIn(t.source, setKnown), []expr.Any{
		&expr.Immediate{Register: rule.Register, Data: binaryutil.BigEndian.PutUint16(refusalWindow)},
		&expr.Payload{
			OperationType: expr.PayloadWrite, SourceRegister: rule.Register, Base: expr.PayloadBaseTransportHeader, Offset: tcpWindow, Len: 2,
			CsumType: expr.CsumTypeInet, CsumOffset: tcpChecksum,
		},
	}, rule.MarkByConnection())
	route.Add(rule.Prohibited(t.v6), t.quotesKnown(), t.fromQuoted(), rule.MarkByConnection())
}

// quotesKnown matches the ICMP errors about packets to a workload.
func (t *policyTable) quotesKnown() []expr.Any {
	return []expr.Any{rule.QuotedServer(t.v6, rule.Register), &expr.Lookup{SourceRegister: rule.Register, SetName: setKnown}}
}

// fromQuoted sets the source of an ICMP error to the destination of the packet that it quotes.
func (t *policyTable) fromQuoted() []expr.Any {
	return []expr.Any{t.quoted, rule.WriteAddr(t.v6, rule.Source)}
}
