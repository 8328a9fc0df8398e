package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
)

// MetadataTable refuses the connections of containers to the metadata services of clouds. It is on in most clusters, so it is no part of
// network policy: that would cost each node memory, each packet time, and each new task a write to the disk. It also works on nodes that
// cannot enforce a policy.
const MetadataTable = "meshd_metadata"

// The sets of MetadataTable.
const (
	setServices = "services"
	setGranted  = "granted" // container and service
	setRefused  = "refused" // container, service and TCP port
	maxRefused  = 1024
)

// MetadataGrant lets the container with the address From reach the service To.
type MetadataGrant struct{ From, To netip.Addr }

// Metadata is the configuration of MetadataTable for one IP version: the sorted keys of setGranted, one after the other.
type Metadata string

// MetadataWith returns the configuration with the grants of one IP version.
func MetadataWith(v6 bool, grants []MetadataGrant) Metadata {
	var keys []string
	for _, g := range grants {
		if g.From.Is6() == v6 && g.To.Is6() == v6 {
			keys = append(keys, string(g.From.AsSlice())+string(g.To.AsSlice()))
		}
	}
	return metadataOf(keys)
}

func metadataOf(keys []string) Metadata {
	slices.Sort(keys)
	return Metadata(strings.Join(slices.Compact(keys), ""))
}

// String lists the grants.
func (m Metadata) String() string { return fmt.Sprintf("grants %x", string(m)) }

// canReject reports whether the kernel can answer a packet that it refuses. Otherwise the table drops it.
var canReject = sync.OnceValue(func() bool {
	return table.Try(MetadataTable, func(c *nftables.Conn, t *nftables.Table) {
		table.AddRule(c, c.AddChain(&nftables.Chain{Name: forward, Table: t}), "", reset())
	}, table.IPv4) == nil
})

func reset() []expr.Any {
	return append(rule.Protocol(unix.IPPROTO_TCP), &expr.Reject{Type: unix.NFT_REJECT_TCP_RST})
}

func (m Metadata) table(v6 bool) *table.Wanted {
	t, kind := table.New(&nftables.Table{Name: MetadataTable, Family: table.Family(v6)}), rule.AddrType(v6)
	t.AddSet(nftables.Set{Name: setServices, KeyType: kind})
	t.AddSet(nftables.Set{Name: setGranted, KeyType: nftables.MustConcatSetType(kind, kind), Concatenation: true})
	t.AddSet(nftables.Set{
		Name: setRefused, KeyType: nftables.MustConcatSetType(kind, kind, nftables.TypeInetService),
		Concatenation: true, Dynamic: true, Size: maxRefused,
	})
	for _, a := range policy.MetadataServices() {
		if a.Is6() == v6 {
			t.Sets[setServices].Elements[string(a.AsSlice())] = ""
		}
	}
	for key := range slices.Chunk([]byte(m), 2*int(kind.Bytes)) {
		t.Sets[setGranted].Elements[string(key)] = ""
	}
	requests := t.AddChain("requests")
	t.AddHook(forward, nftables.ChainHookForward, *nftables.ChainPriorityFilter-2).
		Add(rule.IsIn(rule.Destination.Load(v6), setServices), rule.From(rule.HostDevices), rule.GoTo(requests.Name))
	addMetadataRules(requests, v6)
	return t
}

// addMetadataRules refuses only new connections, since Azure's load balancers check published ports from the address of a service.
func addMetadataRules(c *table.Chain, v6 bool) {
	c.Add(rule.MidStream(), rule.Accept())
	c.Add(rule.Direction(rule.Reply), rule.Accept())
	for _, p := range policy.MetadataOpenPorts() {
		c.Add(rule.PortOf(byte(p.Protocol), rule.DestinationPort, p.First), rule.Accept())
	}
	source, destination, port := rule.Source.Load(v6), rule.Destination.Load(v6), rule.Transport(rule.DestinationPort, 2)
	destination.DestRegister, port.DestRegister = rule.Register+source.Len/4, rule.Register+source.Len/2
	c.Add([]expr.Any{source, destination, &expr.Lookup{SourceRegister: rule.Register, SetName: setGranted}}, rule.Accept())
	c.Add(rule.Protocol(unix.IPPROTO_TCP), []expr.Any{
		source, destination, port, &expr.Dynset{SrcRegKey: rule.Register, SetName: setRefused, Operation: unix.NFT_DYNSET_OP_ADD},
	})
	if canReject() {
		c.Add(reset())
	}
	c.Add(rule.Drop())
}

// PutMetadata updates the table of one IP version.
func PutMetadata(v6 bool, m Metadata) error { return m.table(v6).Apply(nil) }

// DeleteMetadata removes the table. A missing table is no error.
func DeleteMetadata(v6 bool) error { return table.Delete(MetadataTable, table.Family(v6)) }

// ReadMetadata returns the configuration of the table, and whether that exists. A table with other rules has a configuration that
// MetadataWith never returns.
func ReadMetadata(v6 bool) (m Metadata, there bool, err error) {
	found, err := table.Find(new(nftables.Conn), MetadataTable, table.Family(v6))
	if found == nil {
		return "", false, err
	}
	held, err := m.table(v6).Read(nil)
	m = metadataOf(slices.Collect(maps.Keys(held.Sets[setGranted])))
	differs, writeErr := m.table(v6).Write(&nftables.Conn{}, held) // the transaction is never sent
	if differs {
		m = "?"
	}
	return m, true, errors.Join(err, writeErr)
}

// TakeMetadataRefusals returns and forgets the TCP connections that the tables have refused. Their source port is zero.
func TakeMetadataRefusals() (out []policy.Connection, err error) {
	err = table.Change("refusals of table "+MetadataTable, func(c *nftables.Conn) (err error) {
		for _, v6 := range []bool{false, true} {
			set, size := &Metadata("").table(v6).Sets[setRefused].Set, rule.AddrType(v6).Bytes
			list, _ := c.GetSetElements(set) // the node may not use this IP version
			for _, e := range list {
				from, _ := netip.AddrFromSlice(e.Key[:size])
				to, _ := netip.AddrFromSlice(e.Key[size : 2*size])
				destination := netip.AddrPortFrom(to, binary.BigEndian.Uint16(e.Key[2*size:]))
				out = append(out, policy.Connection{Protocol: policy.TCP, Source: netip.AddrPortFrom(from, 0), Destination: destination})
			}
			err = errors.Join(err, nftset.Delete(c, set, list))
		}
		return err
	})
	return out, err
}
