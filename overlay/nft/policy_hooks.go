package nft

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// policyTable is PolicyTable for one IP version. This file has the rules that do not depend on the state.
type policyTable struct {
	*wantedTable
	v6 bool
	// source and destination load an address of the packet, and quoted the destination of the packet in an ICMP error.
	source, destination, quoted *expr.Payload
	addrType                    nftables.SetDatatype
}

// The base chains of PolicyTable.
const (
	policyLeave   = "leave"
	policyCross   = "cross"
	policySend    = "send"
	policyRefusal = "refusal"
)

// The sets and maps of PolicyTable. Their keys are addresses.
const (
	setKnown    = "known"     // all workloads; older kernels cannot use a map as a set
	setLocal    = "locals"    // containers of this node
	setIngress  = "ingresses" // the same, on the ingress network only
	setGuarded  = "guarded"   // workloads with a closed side, unless they are audited
	setAudited  = "audited"
	setGateways = "gateways"
	setNodes    = "nodes"      // including the gateways
	mapNames    = "names"      // to the identity of the service or container
	mapStacks   = "stacks"     // to the identity of the stack
	mapTo       = "allow_to"   // to the chain for connections from the address
	mapFrom     = "allow_from" // to the chain for connections to the address
)

// A way is a kind of connection, and the name of the chain that decides about it.
type way string

const (
	// outward connections leave a container on the ingress network. They are checked before a published port is translated.
	outward way = "outward"
	// inward connections enter a container on the ingress network.
	inward way = "inward"
	// across are the connections on other networks. They are checked once, after routing, since the kernel has no route for a refusal
	// before. A virtual IP has been translated by then, to an address with the same identity.
	across way = "across"
)

func ways() []way { return []way{outward, inward, across} }

// refusal returns the name of the chain that records and refuses a connection.
func (w way) refusal() string { return "refuse_" + string(w) }

// Chains that all ways share.
const (
	chainReject = "rejection"
	chainStrict = "strict"
)

func newPolicyTable(v6 bool, resolver uint16) *policyTable {
	const icmpHeader = 8
	t := &policyTable{wantedTable: newWantedTable(&nftables.Table{Name: PolicyTable, Family: family(v6)}), v6: v6, addrType: nftables.TypeIPAddr}
	source, destination := uint32(source4), uint32(destination4)
	if v6 {
		t.addrType, source, destination = nftables.TypeIP6Addr, source6, destination6
	}
	t.source = &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: source, Len: t.addrType.Bytes}
	t.destination = &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: destination, Len: t.addrType.Bytes}
	t.quoted = transport(icmpHeader+destination, t.addrType.Bytes)
	for _, name := range []string{setKnown, setLocal, setIngress, setGuarded, setAudited, setGateways, setNodes} {
		t.addSet(nftables.Set{Name: name, KeyType: t.addrType})
	}
	for name, value := range map[string]nftables.SetDatatype{
		mapNames: nftables.TypeIP6Addr, mapStacks: nftables.TypeIP6Addr, mapTo: nftables.TypeVerdict, mapFrom: nftables.TypeVerdict,
	} {
		t.addSet(nftables.Set{Name: name, KeyType: t.addrType, IsMap: true, DataType: value})
	}
	t.addHooks(resolver)
	t.addWay(outward, policyEnd{t.source, mapTo})
	t.addWay(inward, policyEnd{t.destination, mapFrom})
	t.addWay(across, policyEnd{t.source, mapTo}, policyEnd{t.destination, mapFrom})
	t.addRefusals()
	t.addEvents()
	return t
}

func (t *policyTable) has(a netip.Addr) bool { return a.BitLen() == 8*int(t.addrType.Bytes) }

// addHooks sorts new connections into ways. Connection tracking confirms a connection only after its first packet has passed.
func (t *policyTable) addHooks(resolver uint16) {
	const afterEdge = 10
	leave := t.addHook(policyLeave, nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle+afterEdge)
	cross := t.addHook(policyCross, nftables.ChainHookForward, *nftables.ChainPriorityFilter+afterEdge)
	send := t.addHook(policySend, nftables.ChainHookOutput, *nftables.ChainPriorityFilter+afterEdge)
	for _, c := range []*wantedChain{leave, cross, send} {
		c.add(confirmed(), midStream(), accept()) // a SYN may find the entry of an earlier connection
		c.add(confirmed(), notProtocol(unix.IPPROTO_TCP), accept())
	}
	leave.add(notFrom(hostDevices), accept())
	leave.add(routedPacket(), accept())
	leave.add(notIn(t.source, setLocal), drop())
	for _, number := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		leave.add(portOf(number, destinationPort, resolver), isIn(t.destination, setGateways), accept())
		send.add(inState(expr.CtStateBitUNTRACKED), portOf(number, sourcePort, wellknown.DNSPort), isIn(t.source, setGateways), accept())
	}
	leave.add(isIn(t.source, setIngress), goTo(string(outward)))

	cross.add(routedPacket(), goTo(chainRouted))
	// While routes are missing, packets for containers take the default route. They must not confirm a connection there.
	cross.add(to(hostDevices), notIn(t.destination, setLocal), drop())
	cross.add(fromOthers(), isIn(t.source, setGateways), drop()) // IPv6 accepts the node's own address from outside
	cross.add(isIn(t.destination, setIngress), goTo(string(inward)))
	cross.add(fromOthers(), accept()) // of other programs, or to a published port of a task on another node
	cross.add(isIn(t.source, setIngress), notFrom(tunnelDevice), accept())
	cross.add(from(hostDevices), toOthers(), drop())
	cross.add(goTo(string(across)))

	send.add(related(), accept())
	send.add(isIn(t.destination, setIngress), goTo(string(inward)))
	send.add(to(hostDevices), drop())
}

// policyEnd is an end of a connection that can have rules: its address, and the map that leads to them.
type policyEnd struct {
	addr  *expr.Payload
	rules string
}

func (t *policyTable) addWay(w way, ends ...policyEnd) {
	decide, refuse := t.addChain(string(w)), t.addChain(w.refusal())
	for _, e := range ends {
		decide.add(isIn(e.addr, setGuarded), jump(chainStrict))
		refuse.add(unroutedPacket(), notIn(e.addr, setKnown), drop()) // the state that knows it may be about to arrive
	}
	for _, e := range ends {
		decide.add([]expr.Any{e.addr, &expr.Lookup{SourceRegister: register, SetName: e.rules, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true}})
	}
	for _, e := range ends {
		decide.add(isIn(e.addr, setAudited), goTo(eventKind{w, false}.name()))
	}
	refuse.add(jump(eventKind{w, true}.name()))
	refuse.add(goTo(chainReject))
}

// refusalWindow in a reset tells the eBPF load balancer of another node that policy has sent it, and not a failing task.
const refusalWindow = 0x6d70

func (t *policyTable) addRefusals() {
	// Connection tracking picks up a TCP connection from any packet. One that was ended would go on as if its server had opened it.
	strict := t.addChain(chainStrict)
	strict.add(inState(expr.CtStateBitINVALID), drop())
	strict.add(midStream(), goTo(chainReject))

	_, _, code := prohibition(t.v6)
	reject := t.addChain(chainReject)
	reject.add(protocol(unix.IPPROTO_TCP), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	reject.add([]expr.Any{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: code}})

	// A refusal must come from the address that was called, and take the route of a response.
	const tcpWindow, tcpChecksum = 14, 16 // RFC 9293
	route := t.addHook(policyRefusal, nftables.ChainHookOutput, *nftables.ChainPriorityMangle)
	route.Type = nftables.ChainTypeRoute
	route.add(unrelated(), accept())
	route.add(routedConnection(), protocol(unix.IPPROTO_TCP), routeLikeConnection())
	route.add(routedConnection(), prohibited(t.v6), t.fromQuoted(), routeLikeConnection(), accept())
	route.add(protocol(unix.IPPROTO_TCP), isIn(t.source, setKnown), []expr.Any{
		&expr.Immediate{Register: register, Data: binaryutil.BigEndian.PutUint16(refusalWindow)},
		&expr.Payload{
			OperationType: expr.PayloadWrite, SourceRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: tcpWindow, Len: 2,
			CsumType: expr.CsumTypeInet, CsumOffset: tcpChecksum,
		},
	}, markByConnection())
	route.add(prohibited(t.v6), isIn(t.quoted, setKnown), t.fromQuoted(), markByConnection())
}

// fromQuoted sets the source of an ICMP error to the destination of the packet that it quotes.
func (t *policyTable) fromQuoted() []expr.Any {
	set := writeAddr(t.v6, source4, source6)
	if !t.v6 {
		return []expr.Any{t.quoted, set}
	}
	// The checksum of ICMPv6 covers the source, but the library drops the flag that updates it (v0.3.0). So both addresses are
	// swapped, which keeps the sum, and then the quoted one is restored with an update of the checksum.
	const icmpChecksum = 2
	former := *t.source
	former.DestRegister, set.CsumFlags = afterName, 0
	swap := expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: afterName, Base: t.quoted.Base, Offset: t.quoted.Offset, Len: t.quoted.Len}
	restore := swap
	restore.SourceRegister, restore.CsumType, restore.CsumOffset = register, expr.CsumTypeInet, icmpChecksum
	return []expr.Any{&former, t.quoted, set, &swap, &restore}
}

// prohibition returns the protocol, type and code of the ICMP error "administratively prohibited" (RFC 1812, RFC 4443).
func prohibition(v6 bool) (number, kind, code byte) {
	if v6 {
		return unix.IPPROTO_ICMPV6, 1, 1
	}
	return unix.IPPROTO_ICMP, 3, 13
}

// prohibited matches that error.
func prohibited(v6 bool) []expr.Any {
	number, kind, code := prohibition(v6)
	return append(protocol(number), transport(0, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: []byte{kind, code}})
}

// midStream: tcp flags & (fin | syn | rst | ack) != syn.
func midStream() []expr.Any {
	const flags, mask, syn = 13, 0x17, 0x02
	return slices.Concat(protocol(unix.IPPROTO_TCP), []expr.Any{
		transport(flags, 1),
		&expr.Bitwise{SourceRegister: register, DestRegister: register, Len: 1, Mask: []byte{mask}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: []byte{syn}},
	})
}
