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

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// HandoverTable exists for a while after an address has moved to or from this node. It handles the packets of connections that this node
// does not know, which the kernel would reset.
const HandoverTable = "meshd_carry"

// The priorities of packets that meshd sends for other nodes.
const (
	// HandoverRequest marks a client's packet from the holder. It cannot start a connection, since it has not passed the firewall of the link.
	HandoverRequest = 0x50000000
	// HandoverResponse marks a response of a former holder. It can only leave the node. It is not tracked, so that its connection stays unknown.
	HandoverResponse = 0x4f000000
)

// Handover is the part of HandoverTable for one address.
type Handover struct {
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

// PutHandover updates the tables in place, and removes those that are not needed.
func PutHandover(list []Handover) error {
	var errs []error
	for _, v6 := range []bool{false, true} {
		t := newHandoverTable(v6)
		for _, c := range list {
			if c.Addr.Is6() == v6 {
				t.add(c)
			}
		}
		if len(t.arrive.Rules) > 0 {
			errs = append(errs, t.Apply(nil))
			continue
		}
		errs = append(errs, table.Delete(HandoverTable, table.Family(v6)))
	}
	return errors.Join(errs...)
}

type handoverTable struct {
	*table.Wanted
	arrive, marked, leave *table.Chain
}

func newHandoverTable(v6 bool) handoverTable {
	early := *nftables.ChainPriorityConntrack + 10 // before policy refuses a packet, or a balancer takes it for a new connection
	t := handoverTable{Wanted: table.New(&nftables.Table{Name: HandoverTable, Family: table.Family(v6)})}
	t.arrive = t.AddHook("arrive", nftables.ChainHookPrerouting, early)
	t.marked = t.AddHook("marked", nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle) // between EgressTable and policyfilter.Table
	t.leave = t.AddHook("leave", nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource+10)
	raw := t.AddHook(rawOut, nftables.ChainHookOutput, *nftables.ChainPriorityRaw)
	raw.Add(rule.HasPriority(HandoverResponse), rule.NotToLoopback(), rule.ToOthers(), []expr.Any{&expr.Notrack{}}, rule.Accept())
	raw.Add(rule.HasPriority(HandoverResponse), rule.Drop())
	t.AddHook("send", nftables.ChainHookOutput, early).Add(rule.HasPriority(HandoverRequest), unknown(), rule.Drop())
	// A late packet through the former holder collides with the moved connection. It gets another port, which the task would reset.
	t.leave.Add(rule.To(rule.HostDevices), unknown(), rule.MidStream(), rule.SourceTranslated(), rule.Drop())
	return t
}

func (t handoverTable) add(c Handover) {
	host := netip.PrefixFrom(c.Addr, c.Addr.BitLen())
	stray := slices.Concat(rule.Within(host, rule.Destination), unknown())
	icmp := byte(unix.IPPROTO_ICMP)
	if c.Addr.Is6() {
		icmp = unix.IPPROTO_ICMPV6
	}
	var relayed [][]expr.Any
	for _, r := range c.Relays {
		listed, tcp := t.addCallers(c.Addr.Is6(), r.Callers), rule.MidStream()
		if !r.All {
			tcp = append(tcp, listed...)
		}
		errs := slices.Concat(rule.Protocol(icmp), rule.InState(expr.CtStateBitINVALID), rule.Within(host, rule.QuotedSource))
		for _, match := range [][]expr.Any{tcp, slices.Concat(rule.Protocol(unix.IPPROTO_UDP), listed), errs} {
			t.arrive.Add(stray, match, r.To.dup())
			relayed = append(relayed, match)
		}
		// The entry of an ended connection with the same ports accepts any reset. The former holder's socket would wait for minutes.
		t.arrive.Add(rule.Within(host, rule.Destination), rule.InState(expr.CtStateBitESTABLISHED), rule.IsReset(), listed, r.To.dup())
	}
	for _, match := range relayed { // after all former holders have their copy
		t.arrive.Add(stray, match, rule.Drop())
	}
	if slices.ContainsFunc(c.Relays, func(r Relay) bool { return r.All }) {
		// An outgoing connection waits for its entry. Policy would reset it, or it could get another port.
		t.marked.Add(rule.MarkIs(^uint32(0), expr.CmpOpEq, rule.MarkGateway), unknown(), rule.MidStream(), rule.Drop())
	}
	if c.Quiet {
		t.arrive.Add(stray, rule.MidStream(), rule.Drop())
	}
	if c.Responses.Device != 0 {
		t.leave.Add(rule.Within(host, rule.Source), rule.Direction(rule.Reply), rule.NotToLoopback(), rule.ToOthers(), c.Responses.dup())
	}
	if c.Swapping {
		t.arrive.Add(rule.From(rule.HostDevices), unknown(), rule.MidStream(), rule.Drop())
		t.arrive.Add(rule.From(rule.TunnelDevice), unknown(), rule.MidStream(), rule.Drop())
	}
}

// addCallers adds a set, and returns "ip saddr . meta l4proto . th sport . th dport @set".
func (t handoverTable) addCallers(v6 bool, callers []Caller) []expr.Any {
	kind := rule.AddrType(v6)
	name := fmt.Sprint("callers", len(t.Sets))
	key := nftables.MustConcatSetType(kind, nftables.TypeInetProto, nftables.TypeInetService, nftables.TypeInetService)
	t.AddSet(nftables.Set{Name: name, KeyType: key, Concatenation: true})
	for _, c := range callers {
		if b := c.From.Addr().AsSlice(); len(b) == int(kind.Bytes) {
			b = binary.BigEndian.AppendUint32(append(b, c.Protocol, 0, 0, 0), uint32(c.From.Port())<<16)
			t.Sets[name].Elements[string(binary.BigEndian.AppendUint32(b, uint32(c.Port)<<16))] = ""
		}
	}
	behind := rule.Register + kind.Bytes/4
	return []expr.Any{
		rule.Source.Load(v6),
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: behind},
		&expr.Payload{DestRegister: behind + 1, Base: expr.PayloadBaseTransportHeader, Offset: rule.SourcePort, Len: 2},
		&expr.Payload{DestRegister: behind + 2, Base: expr.PayloadBaseTransportHeader, Offset: rule.DestinationPort, Len: 2},
		&expr.Lookup{SourceRegister: rule.Register, SetName: name},
	}
}

// unknown: ct state new,invalid.
func unknown() []expr.Any { return rule.InState(expr.CtStateBitNEW | expr.CtStateBitINVALID) }

// dup: dup to <address> device meta length & 0 | <index>. nft would list a plain index as the device's name, and could not load a saved
// ruleset at boot, when the device does not exist.
func (h NextHop) dup() []expr.Any {
	if h.Device == 0 || !h.Addr.IsValid() {
		return nil
	}
	index := binaryutil.NativeEndian.PutUint32(uint32(h.Device))
	return []expr.Any{
		&expr.Immediate{Register: 1, Data: h.Addr.AsSlice()},
		&expr.Meta{Key: expr.MetaKeyLEN, Register: 2},
		&expr.Bitwise{SourceRegister: 2, DestRegister: 2, Len: 4, Mask: make([]byte, 4), Xor: index},
		&expr.Dup{RegAddr: 1, RegDev: 2, IsRegDevSet: true},
	}
}
