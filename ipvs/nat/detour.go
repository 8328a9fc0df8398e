package nat

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/internal/nftset"
)

// If this node or one of its containers calls a published port of another node, the task may be here. The connection then returns through
// the tunnel with an address of this node as its source. The kernel would drop it as forged, and would deliver responses to the node
// itself. So that address has a stand-in while the kernel looks up the route. No checksum is updated, since the address is restored at once.

// nodeMark is rule.MarkPrefix of the overlay. Packets from the node where a connection entered have such a mark, and so do responses.
const nodeMark = 0x6d000000

// detourRules is the number of rules that writeDetour adds.
const detourRules = 6

// writeDetour adds these rules for one IP version:
//
//	prerouting, output: meta mark & 0xff000000 == 0x6d000000 ip saddr @containers4 ip daddr set ip daddr map @hide4
//	prerouting:         the same with saddr and daddr swapped
//	forward, output:    the same with @show4
func (e entries) writeDetour(c *nftables.Conn, v version, containers *nftables.Set, comment []byte) error {
	t := containers.Table
	hide := &nftables.Set{Table: t, Name: "hide" + v.name, Constant: true, IsMap: true, KeyType: v.kind, DataType: v.kind}
	show := &nftables.Set{Table: t, Name: "show" + v.name, Constant: true, IsMap: true, KeyType: v.kind, DataType: v.kind}
	var hidden, shown []nftables.SetElement
	for i, a := range e.own {
		if v.is(a) {
			hidden = append(hidden, nftables.SetElement{Key: a.AsSlice(), Val: standIn(a, i)})
			shown = append(shown, nftables.SetElement{Key: standIn(a, i), Val: a.AsSlice()})
		}
	}
	if err := nftset.Create(c, hide, hidden); err != nil {
		return err
	}
	if err := nftset.Create(c, show, shown); err != nil {
		return err
	}
	add := func(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority nftables.ChainPriority, by *nftables.Set) {
		chain := c.AddChain(&nftables.Chain{Name: name, Table: t, Type: kind, Hooknum: hook, Priority: &priority})
		source, destination := v.source, v.source+v.size
		c.AddRule(&nftables.Rule{Table: t, Chain: chain, UserData: comment, Exprs: v.replace(source, containers, destination, by)})
		if hook != nftables.ChainHookOutput {
			c.AddRule(&nftables.Rule{Table: t, Chain: chain, UserData: comment, Exprs: v.replace(destination, containers, source, by)})
		}
	}
	const early, late = -1000, 1000 // so that other rules see the real address
	add("hide", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, late, hide)
	add("show", nftables.ChainTypeFilter, nftables.ChainHookForward, early, show)
	// The node sends the refusals of network policy with the container's address.
	add("hide_refusal", nftables.ChainTypeRoute, nftables.ChainHookOutput, late, hide)
	add("show_refusal", nftables.ChainTypeFilter, nftables.ChainHookOutput, late+1, show)
	return nil
}

// standIn returns the stand-in for the node's address with index i, from a reserved range (RFC 1112, RFC 6666).
func standIn(a netip.Addr, i int) []byte {
	b := []byte{240, 109, 0, 0}
	if a.Is6() {
		b = netip.MustParseAddr("100::6d:0").AsSlice()
	}
	binary.BigEndian.PutUint16(b[len(b)-2:], uint16(i))
	return b
}

// replace maps the address at the offset client in packets with a nodeMark, if the one at the offset task is in containers.
func (v version) replace(task uint32, containers *nftables.Set, client uint32, by *nftables.Set) []expr.Any {
	return slices.Concat([]expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: first},
		&expr.Bitwise{SourceRegister: first, DestRegister: first, Len: 4, Mask: number(^0xffffff), Xor: number(0)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: number(nodeMark)},
	}, v.isVersion(), []expr.Any{
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: task, Len: v.size},
		&expr.Lookup{SourceRegister: first, SetName: containers.Name, SetID: containers.ID},
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: client, Len: v.size},
		&expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: by.Name, SetID: by.ID},
		&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: client, Len: v.size},
	})
}
