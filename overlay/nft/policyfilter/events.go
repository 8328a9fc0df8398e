package policyfilter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
)

// eventKind has a dynamic set that counts connections by source, destination, protocol and port, also while meshd is down. The
// chain of the same name fills it.
type eventKind struct {
	direction direction
	refused   bool
}

func eventKinds() (kinds []eventKind) {
	for _, w := range directions() {
		kinds = append(kinds, eventKind{w, false}, eventKind{w, true})
	}
	return kinds
}

func (k eventKind) name() string {
	if k.refused {
		return "refused_" + string(k.direction)
	}
	return "seen_" + string(k.direction)
}

const (
	// maxEvents is the size of each set.
	maxEvents = 8192
	// A container adds at most so many elements to a set, at once and per second, so that a scanner leaves room for others.
	eventBurst, eventRate = 1024, 256
	// setLost counts the connections for which there was no room, by protocol.
	setLost = "lost"
)

func (t *policyTable) addEvents() {
	t.AddSet(nftables.Set{Name: setLost, KeyType: nftables.TypeInetProto, Dynamic: true, Size: 256})
	ownLink := netip.MustParsePrefix("224.0.0.0/24") // neighbour advertisements and reports of multicast groups are no connections
	if t.v6 {
		ownLink = netip.MustParsePrefix("ff02::/16")
	}
	keyType := nftables.MustConcatSetType(t.addrType, t.addrType, nftables.TypeInetProto, nftables.TypeInetService)
	for _, k := range eventKinds() {
		name, shares, container := k.name(), k.name()+"_shares", t.source
		if k.direction == inward {
			container = t.destination
		}
		t.AddSet(nftables.Set{Name: name, KeyType: keyType, Concatenation: true, Dynamic: true, Size: maxEvents})
		t.AddSet(nftables.Set{Name: shares, KeyType: t.addrType, Dynamic: true, Size: maxEvents, HasTimeout: true, Timeout: 10 * time.Second})
		withinShare := []expr.Any{container, &expr.Dynset{SrcRegKey: rule.Register, SetName: shares, Operation: unix.NFT_DYNSET_OP_UPDATE, Exprs: []expr.Any{
			&expr.Limit{Type: expr.LimitTypePkts, Rate: eventRate, Unit: expr.LimitTimeSecond, Burst: eventBurst},
		}}}
		c := t.AddChain(name)
		c.Add(rule.InState(expr.CtStateBitINVALID), rule.Return())
		c.Add(rule.MidStream(), rule.Return())
		c.Add(rule.Within(ownLink, rule.Destination), rule.Return())
		for _, e := range t.eventKeys() {
			c.Add(e.match, e.key, []expr.Any{&expr.Lookup{SourceRegister: rule.Register, SetName: name}}, rule.Return()) // the lookup counts
			c.Add(e.match, withinShare, e.key, countIn(name), rule.Return())
		}
		c.Add([]expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: rule.Register}}, countIn(setLost))
	}
}

// eventKey loads the key of an event for the packets that match.
type eventKey struct{ match, key []expr.Any }

// eventKeys returns the keys for TCP, for UDP, and for other protocols, whose port is zero.
func (t *policyTable) eventKeys() []eventKey {
	words := t.addrType.Bytes / 4
	destination, port := *t.destination, rule.Transport(rule.DestinationPort, 2)
	destination.DestRegister, port.DestRegister = rule.Register+words, rule.Register+2*words+1
	key := []expr.Any{t.source, &destination, &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: rule.Register + 2*words}, port}
	zero := &expr.Bitwise{SourceRegister: port.DestRegister, DestRegister: port.DestRegister, Len: 2, Mask: []byte{0, 0}, Xor: []byte{0, 0}}
	return []eventKey{
		{rule.Protocol(unix.IPPROTO_TCP), key},
		{rule.Protocol(unix.IPPROTO_UDP), key},
		{slices.Concat(rule.NotProtocol(unix.IPPROTO_TCP), rule.NotProtocol(unix.IPPROTO_UDP)), append(slices.Clone(key), zero)},
	}
}

// countIn: add @<set> { <register> counter }. It does not match if the set is full.
func countIn(set string) []expr.Any {
	return []expr.Any{&expr.Dynset{SrcRegKey: rule.Register, SetName: set, Operation: unix.NFT_DYNSET_OP_ADD, Exprs: []expr.Any{&expr.Counter{}}}}
}

// Events implements policy.Filter. If an event repeats during the call, its count may be too low.
func (f *Filter) Events() (events []policy.Event, lost uint64, err error) {
	if len(f.tables) == 0 {
		return nil, 0, nil
	}
	c, err := nftables.New(nftables.AsLasting(), table.LargeBuffers())
	if err != nil {
		return nil, 0, fmt.Errorf("nftables: %w", err)
	}
	defer func() { _ = c.CloseLasting() }()
	for _, t := range f.tables {
		err = errors.Join(err, drain(c, t.Sets[setLost], func(_ []byte, count uint64) { lost += count }))
		for _, k := range eventKinds() {
			err = errors.Join(err, drain(c, t.Sets[k.name()], func(key []byte, count uint64) {
				some := f.eventsOf(k, key, count)
				if events = append(events, some...); len(some) == 0 {
					lost += count // the container is gone
				}
			}))
		}
	}
	if err == nil {
		err = c.Flush()
	}
	if err != nil {
		return nil, 0, fmt.Errorf("nftables: events of table %s: %w", Table, err)
	}
	return events, lost, nil
}

// drain visits the elements of a set, and adds their deletion to the transaction.
func drain(c *nftables.Conn, s *table.Set, visit func(key []byte, count uint64)) error {
	list, err := c.GetSetElements(&s.Set)
	var gone []nftables.SetElement
	visited := map[string]bool{} // the kernel may list an element twice while the set grows
	for _, e := range list {
		if e.Counter != nil && len(e.Key) == int(s.KeyType.Bytes) && !visited[string(e.Key)] {
			visited[string(e.Key)] = true
			visit(e.Key, e.Counter.Packets)
			gone = append(gone, nftables.SetElement{Key: e.Key})
		}
	}
	return errors.Join(err, nftset.Delete(c, &s.Set, gone))
}

// eventsOf returns an event for each container of this node that the connection has reached.
func (f *Filter) eventsOf(k eventKind, key []byte, count uint64) (events []policy.Event) {
	size := (len(key) - 8) / 2 // protocol and port have 4 bytes each
	source, _ := netip.AddrFromSlice(key[:size])
	destination, _ := netip.AddrFromSlice(key[size : 2*size])
	e := policy.Event{Refused: k.refused, Count: count, Connection: policy.Connection{
		Protocol: protocolOf(key[2*size]), Source: netip.AddrPortFrom(source, 0),
		Destination: netip.AddrPortFrom(destination, binary.BigEndian.Uint16(key[2*size+4:])),
	}}
	if a := f.addressOf(source, destination); a.Local && k.direction != inward {
		e.VNI = a.VNI
		if events = append(events, e); k.refused {
			return events
		}
	}
	if a := f.addressOf(destination, source); a.Local && k.direction != outward {
		e.VNI, e.Inbound = a.VNI, true
		events = append(events, e)
	}
	return events
}

func protocolOf(number byte) policy.Protocol {
	if number == unix.IPPROTO_ICMPV6 {
		return policy.ICMP
	}
	return policy.Protocol(number)
}
