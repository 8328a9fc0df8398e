package nat

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftbatch"
	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/ipvs"
)

// EntryTable closes all ports of this node's containers on the mesh network to other nodes, except those that published ports forward
// to. Otherwise any node could reach every port of every container, whatever networks it is on. It also has the rules of detour.go.
const EntryTable = "meshd_entry"

// tunnelDevice is the device on which packets of other nodes arrive, link.VXLANName of the overlay.
const tunnelDevice = "mesh-vx0"

// entries is the content of EntryTable.
type entries struct {
	// containers are the addresses on the mesh network, and targets their open ports. Both are sorted.
	containers []netip.Addr
	targets    []ipvs.Target
	// own are the addresses of the node.
	own []netip.Addr
}

// entriesOf returns the content for a normalized state.
func entriesOf(s ipvs.State) entries {
	e := entries{own: s.NodeAddrs}
	for _, c := range s.Clients {
		for _, a := range c.Addrs {
			if a.VNI == s.MeshVNI {
				e.containers = append(e.containers, a.Addr)
			}
		}
	}
	slices.SortFunc(e.containers, netip.Addr.Compare)
	for _, t := range s.EntryTargets() {
		if _, here := slices.BinarySearchFunc(e.containers, t.Addr, netip.Addr.Compare); here {
			e.targets = append(e.targets, t)
		}
	}
	slices.SortFunc(e.targets, ipvs.Target.Compare)
	e.targets = slices.Compact(e.targets)
	return e
}

// entryRules changes whenever the rules do, so that those of another version are replaced.
const entryRules = 3

// digest returns a hash of the content, which is the comment of each rule.
func (e entries) digest() string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%d %v", entryRules, e)
	return fmt.Sprintf("%x", h.Sum64())
}

// putEntries replaces the table if its content differs.
func putEntries(e entries) error {
	found, err := comments(EntryTable)
	if err != nil {
		return fmt.Errorf("nftables: table %s: %w", EntryTable, err)
	}
	ours, want := commentOf(e.digest()), len(versions())*(1+detourRules)
	if len(e.containers) == 0 {
		want = 0
	}
	if len(found) == want && !slices.ContainsFunc(found, func(c []byte) bool { return !bytes.Equal(c, ours) }) {
		return nil
	}
	c, err := nftables.New()
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	t := &nftables.Table{Name: EntryTable, Family: nftables.TableFamilyINet}
	there, err := exists(c, EntryTable)
	if err != nil {
		return err
	}
	if there {
		c.DelTable(t)
	}
	if want > 0 {
		if err := e.write(c, t, ours); err != nil {
			return err
		}
	}
	if err := nftbatch.Flush(c); err != nil {
		return fmt.Errorf("nftables: table %s: %w", EntryTable, err)
	}
	return nil
}

func (e entries) write(c *nftables.Conn, t *nftables.Table, comment []byte) error {
	c.AddTable(t)
	chain := c.AddChain(&nftables.Chain{
		Name: "forward", Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter,
	})
	for _, v := range versions() {
		port, err := nftables.ConcatSetType(v.kind, nftables.TypeInetProto, nftables.TypeInetService)
		if err != nil {
			return err
		}
		containers := &nftables.Set{Table: t, Name: "containers" + v.name, Constant: true, KeyType: v.kind}
		targets := &nftables.Set{Table: t, Name: "targets" + v.name, Constant: true, KeyType: port, Concatenation: true}
		var addrs, ports []nftables.SetElement
		for _, a := range e.containers {
			if v.is(a) {
				addrs = append(addrs, nftables.SetElement{Key: a.AsSlice()})
			}
		}
		for _, p := range e.targets {
			if v.is(p.Addr) {
				ports = append(ports, nftables.SetElement{Key: portKey(p.Addr, p.Protocol, p.Port)})
			}
		}
		if err := nftset.Create(c, containers, addrs); err != nil {
			return err
		}
		if err := nftset.Create(c, targets, ports); err != nil {
			return err
		}
		c.AddRule(&nftables.Rule{Table: t, Chain: chain, UserData: comment, Exprs: v.closed(containers, targets)})
		if err := e.writeDetour(c, v, containers, comment); err != nil {
			return err
		}
	}
	return nil
}

// closed returns the rule "iifname mesh-vx0 ct state != { established, related } ip daddr @containers4 meta l4proto != icmp
// ip daddr . meta l4proto . th dport != @targets4 counter drop", with ip6 for IPv6. The entry node ends established connections to a closed port.
func (v version) closed(containers, targets *nftables.Set) []expr.Any {
	destination := &expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: v.source + v.size, Len: v.size}
	behind := first + v.size/4
	return append(v.isVersion(),
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: first},
		&expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: []byte(tunnelDevice + "\x00")},
		&expr.Ct{Key: expr.CtKeySTATE, Register: first},
		&expr.Bitwise{SourceRegister: first, DestRegister: first, Len: 4, Mask: number(int(expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED)), Xor: number(0)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: number(0)},
		destination,
		&expr.Lookup{SourceRegister: first, SetName: containers.Name, SetID: containers.ID},
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: behind},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: behind, Data: []byte{v.icmp()}},
		destination,
		&expr.Payload{DestRegister: behind + 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Lookup{SourceRegister: first, SetName: targets.Name, SetID: targets.ID, Invert: true},
		&expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop})
}

func (v version) icmp() byte {
	if v.proto == unix.NFPROTO_IPV6 {
		return unix.IPPROTO_ICMPV6
	}
	return unix.IPPROTO_ICMP
}
