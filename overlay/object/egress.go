package object

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/rule"
)

// The objects for fixed outgoing addresses, and the type of their values.
type (
	EgressNeighbour struct{ Key link.Neighbour } // datapath.MAC
	EgressRoute     struct{ Key link.HopKey }    // link.Hop
	EgressTable     struct{}                     // EncodedEgress
	EgressFilter    struct {                     // Present
		Device  string
		Ifindex int
	}
)

// Routing tables. Each other gateway has one too, with the number of its mark.
const (
	// TableDiscard leads into the gateway device, which discards packets.
	TableDiscard = link.EgressTables
	// TableContainers leads to the containers. The route to a local one lasts as long as its interface, and so records that it has a gateway.
	TableContainers = rule.MarkGateway
)

// Priorities of routing rules. Those of DriverBridge lie before the last two.
const (
	PriorityDiscard, PriorityContainers, PriorityGateways = 104, 105, 106
	PriorityOwn, PriorityReverse                          = 107, 108
	PriorityErrors, PriorityUnmarked                      = 120, 121
)

// ContainerRoute returns the route to a container that has a gateway.
func ContainerRoute(a netip.Addr) EgressRoute {
	return EgressRoute{link.HopKey{Table: TableContainers, To: netip.PrefixFrom(a, a.BitLen())}}
}

// DefaultEgressRoute returns the default route of a table.
func DefaultEgressRoute(table uint32, v6 bool) EgressRoute {
	all := netip.IPv4Unspecified()
	if v6 {
		all = netip.IPv6Unspecified()
	}
	return EgressRoute{link.HopKey{Table: table, To: netip.PrefixFrom(all, 0)}}
}

// EncodedEgress is nft.Egress as a comparable value. It is empty if the content of the table is not known.
type EncodedEgress string

// EncodeEgress returns the value of EgressTable.
func EncodeEgress(e nft.Egress) EncodedEgress {
	text, _ := json.Marshal(e) // it has only addresses and numbers
	return EncodedEgress(text)
}

// Decode reverts EncodeEgress.
func (e EncodedEgress) Decode() (out nft.Egress) {
	_ = json.Unmarshal([]byte(e), &out) // fails only if e is empty
	return out
}

func (e EncodedEgress) String() string {
	return fmt.Sprintf("version %08x", crc32.ChecksumIEEE([]byte(e)))
}

func (EgressNeighbour) rank() rank                   { return rankEgressNeighbour }
func (o EgressNeighbour) put(k *Kernel, v any) error { return Neighbour(o).put(k, v) }
func (o EgressNeighbour) remove(k *Kernel, v any) error {
	return Neighbour(o).remove(k, v)
}
func (o EgressNeighbour) describe() (kind, name string) { return Neighbour(o).describe() }

func (EgressRoute) rank() rank                      { return rankEgressRoute }
func (o EgressRoute) put(k *Kernel, v any) error    { return Hop(o).put(k, v) }
func (o EgressRoute) remove(k *Kernel, v any) error { return Hop(o).remove(k, v) }
func (o EgressRoute) describe() (kind, name string) { return Hop(o).describe() }

func (EgressFilter) rank() rank                { return rankEgressRoute }
func (o EgressFilter) put(*Kernel, any) error  { return link.FilterByMark(o.Device) }
func (EgressFilter) remove(*Kernel, any) error { return nil } // it has no effect without the rules
func (o EgressFilter) describe() (kind, name string) {
	return "interface", "reverse path filter of " + o.Device
}

func (EgressTable) rank() rank { return rankEgressTable }

func (EgressTable) put(k *Kernel, v any) error {
	recheck := k.egress == ""
	k.egress, k.leftovers = "", true
	err := nft.PutEgress(v.(EncodedEgress).Decode(), recheck)
	if err == nil {
		k.egress = v.(EncodedEgress)
	}
	return err
}

// remove keeps the subnets, since connections within them must stay as they are.
func (o EgressTable) remove(k *Kernel, v any) error {
	return o.put(k, EncodeEgress(nft.Egress{Subnets: v.(EncodedEgress).Decode().Subnets}))
}

func (EgressTable) describe() (kind, name string) {
	return "rules", "rules for fixed outgoing addresses"
}

// readEgress reads the filters and the table. Routes, rules and neighbours have been read with the others.
func (k *Kernel) readEgress(current Set, rules []link.Rule) error {
	var listErr error
	var devices map[int]link.Device
	if slices.ContainsFunc(rules, link.Rule.ForEgress) {
		devices, listErr = k.Netlink.Devices()
	}
	for _, r := range rules {
		route, _ := current[ContainerRoute(r.To.Addr())].(link.Hop)
		if d := devices[route.Ifindex]; r.Priority == PriorityReverse && link.FiltersByMark(d.Name) {
			current[EgressFilter{d.Name, d.Index}] = Present{}
		}
	}
	exists, same, err := nft.HasEgress(k.egress.Decode())
	switch {
	case exists && same:
		current[EgressTable{}] = k.egress
	case exists:
		current[EgressTable{}] = EncodedEgress("")
	}
	return errors.Join(listErr, err)
}

// readEgressNeighbour adds a neighbour to current if it is the next hop of these routes.
func readEgressNeighbour(current Set, n link.Neighbour, d link.Device, mac datapath.MAC) {
	if d.Name == link.VXLANName && n.Addr == link.EgressHop(n.Addr.Is6()) {
		current[EgressNeighbour{n}] = mac
	}
}
