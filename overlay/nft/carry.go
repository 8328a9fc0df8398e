package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// CarryTable exists for a while after an address has moved to or from this node. It handles the packets of connections that this node
// does not know, which the kernel would reset.
const CarryTable = "meshd_carry"

// The priorities of packets that meshd sends for other nodes.
const (
	// CarryRequest marks a client's packet from the holder. It cannot start a connection, since it has not passed the firewall of the link.
	CarryRequest = 0x50000000
	// CarryResponse marks a response of a former holder. It can only leave the node. It is not tracked, so that its connection stays unknown.
	CarryResponse = 0x4f000000
)

// Carry is the part of CarryTable for one address.
type Carry struct {
	Addr netip.Addr
	// Relays are the former holders.
	Relays []Relay
	// Quiet drops the TCP packets of unknown connections.
	Quiet bool
	// Responses gets a copy of the packets from Addr. Dropping the originals would make TCP treat them as not sent.
	Responses NextHop
	// Swapping drops unknown TCP packets of containers and other nodes, while entries of connection tracking are replaced.
	Swapping bool
}

// NextHop is a neighbour on the device with an index. The zero value gets no packets.
type NextHop struct {
	Addr   netip.Addr
	Device int
}

// Relay passes the packets of unknown connections to a former holder: those of Callers, and with All those of every TCP connection.
type Relay struct {
	To      NextHop
	All     bool
	Callers []Caller
}

// Caller is the other end of a connection with a port of a known address.
type Caller struct {
	Protocol uint8
	From     netip.AddrPort
	Port     uint16
}

// PutCarry updates the tables in place, and removes those that are not needed.
func PutCarry(list []Carry) error {
	var errs []error
	for _, v6 := range []bool{false, true} {
		t := newCarryTable(v6)
		for _, c := range list {
			if c.Addr.Is6() == v6 {
				t.add(c)
			}
		}
		if len(t.arrive.rules) > 0 {
			errs = append(errs, t.apply(nil))
			continue
		}
		errs = append(errs, change("table "+CarryTable, func(c *nftables.Conn) error {
			_, err := remove(c, CarryTable, family(v6))
			return err
		}))
	}
	return errors.Join(errs...)
}

type carryTable struct {
	*wantedTable
	arrive, marked, leave *wantedChain
}

func newCarryTable(v6 bool) carryTable {
	early := *nftables.ChainPriorityConntrack + 10 // before policy refuses a packet, or a balancer takes it for a new connection
	t := carryTable{wantedTable: newWantedTable(&nftables.Table{Name: CarryTable, Family: family(v6)})}
	t.arrive = t.addHook("arrive", nftables.ChainHookPrerouting, early)
	t.marked = t.addHook("marked", nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle) // between ExitTable and PolicyTable
	t.leave = t.addHook("leave", nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource+10)
	raw := t.addHook(rawOut, nftables.ChainHookOutput, *nftables.ChainPriorityRaw)
	raw.add(hasPriority(CarryResponse), toOurs(), toOthers(), []expr.Any{&expr.Notrack{}}, accept())
	raw.add(hasPriority(CarryResponse), drop())
	t.addHook("send", nftables.ChainHookOutput, early).add(hasPriority(CarryRequest), unknown(), drop())
	// A late packet through the former holder collides with the moved connection. It gets another port, which the task would reset.
	t.leave.add(to(hostDevices), unknown(), midStream(), []expr.Any{&expr.Ct{Key: expr.CtKeySTATUS, Register: register}}, anyOf(statusSNAT, expr.CmpOpNeq), drop())
	return t
}

func (t carryTable) add(c Carry) {
	host := netip.PrefixFrom(c.Addr, c.Addr.BitLen())
	stray := slices.Concat(within(host, destination4, destination6), unknown())
	icmp := byte(unix.IPPROTO_ICMP)
	if c.Addr.Is6() {
		icmp = unix.IPPROTO_ICMPV6
	}
	var relayed [][]expr.Any
	for _, r := range c.Relays {
		listed, tcp := t.addCallers(c.Addr.Is6(), r.Callers), midStream()
		if !r.All {
			tcp = append(tcp, listed...)
		}
		errs := slices.Concat(protocol(icmp), inState(expr.CtStateBitINVALID), quotesPacketFrom(host))
		for _, match := range [][]expr.Any{tcp, slices.Concat(protocol(unix.IPPROTO_UDP), listed), errs} {
			t.arrive.add(stray, match, r.To.dup())
			relayed = append(relayed, match)
		}
		// The entry of an ended connection with the same ports accepts any reset. The former holder's socket would wait for minutes.
		t.arrive.add(within(host, destination4, destination6), inState(expr.CtStateBitESTABLISHED), isReset(), listed, r.To.dup())
	}
	for _, match := range relayed { // after all former holders have their copy
		t.arrive.add(stray, match, drop())
	}
	if slices.ContainsFunc(c.Relays, func(r Relay) bool { return r.All }) {
		// An outgoing connection waits for its entry. Policy would reset it, or it could get another port.
		t.marked.add(markIs(^uint32(0), expr.CmpOpEq, MarkGateway), unknown(), midStream(), drop())
	}
	if c.Quiet {
		t.arrive.add(stray, midStream(), drop())
	}
	if c.Responses.Device != 0 {
		t.leave.add(within(host, source4, source6), direction(reply), toOurs(), toOthers(), c.Responses.dup())
	}
	if c.Swapping {
		t.arrive.add(from(hostDevices), unknown(), midStream(), drop())
		t.arrive.add(from(tunnelDevice), unknown(), midStream(), drop())
	}
}

// addCallers adds a set, and returns "ip saddr . meta l4proto . th sport . th dport @set".
func (t carryTable) addCallers(v6 bool, callers []Caller) []expr.Any {
	kind, offset := nftables.TypeIPAddr, uint32(source4)
	if v6 {
		kind, offset = nftables.TypeIP6Addr, source6
	}
	name := fmt.Sprint("callers", len(t.sets))
	key := nftables.MustConcatSetType(kind, nftables.TypeInetProto, nftables.TypeInetService, nftables.TypeInetService)
	t.addSet(nftables.Set{Name: name, KeyType: key, Concatenation: true})
	for _, c := range callers {
		if b := c.From.Addr().AsSlice(); len(b) == int(kind.Bytes) {
			b = binary.BigEndian.AppendUint32(append(b, c.Protocol, 0, 0, 0), uint32(c.From.Port())<<16)
			t.sets[name].elements[string(binary.BigEndian.AppendUint32(b, uint32(c.Port)<<16))] = ""
		}
	}
	behind := register + kind.Bytes/4
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: kind.Bytes},
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: behind},
		&expr.Payload{DestRegister: behind + 1, Base: expr.PayloadBaseTransportHeader, Offset: sourcePort, Len: 2},
		&expr.Payload{DestRegister: behind + 2, Base: expr.PayloadBaseTransportHeader, Offset: destinationPort, Len: 2},
		&expr.Lookup{SourceRegister: register, SetName: name},
	}
}

// isReset: tcp flags & rst != 0.
func isReset() []expr.Any {
	const flags, rst = 13, 0x04
	return append(protocol(unix.IPPROTO_TCP), transport(flags, 1),
		&expr.Bitwise{SourceRegister: register, DestRegister: register, Len: 1, Mask: []byte{rst}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: []byte{0}})
}

// unknown: ct state new,invalid.
func unknown() []expr.Any { return inState(expr.CtStateBitNEW | expr.CtStateBitINVALID) }

// quotesPacketFrom is like quotesPacketTo, for the source.
func quotesPacketFrom(s netip.Prefix) []expr.Any {
	const icmpHeader = 8
	return compare(expr.CmpOpEq, s, expr.PayloadBaseTransportHeader, icmpHeader+source4, icmpHeader+source6)
}

// dup: dup to <address> device <index>.
func (h NextHop) dup() []expr.Any {
	if h.Device == 0 || !h.Addr.IsValid() {
		return nil
	}
	return []expr.Any{
		&expr.Immediate{Register: 1, Data: h.Addr.AsSlice()},
		&expr.Immediate{Register: 2, Data: binaryutil.NativeEndian.PutUint32(uint32(h.Device))},
		&expr.Dup{RegAddr: 1, RegDev: 2, IsRegDevSet: true},
	}
}
