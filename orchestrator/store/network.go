package store

import (
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/overlay/floating"
)

// Network is a network of the cluster. It is an overlay network unless NodeLocal returns true.
type Network struct {
	swarm.Network
	// VNI is the VXLAN network identifier, or zero until it is allocated.
	VNI uint32
	// Ready is set once the allocator has assigned the VNI and the subnets.
	Ready bool
	// Aux are addresses of hosts outside of the swarm, by name. They are not assigned to tasks.
	Aux map[string]netip.Addr `json:",omitempty"`
	// Error is the reason why the allocator cannot complete the network.
	Error string `json:",omitempty"`
}

// DriverOverlay is the driver of the networks whose addresses the cluster assigns.
const DriverOverlay = "overlay"

// NodeLocal reports whether each node's engine creates the network itself, with one of its own
// drivers. The cluster assigns no addresses and no virtual IPs on such a network. It is Ready
// as soon as it is stored, without a VNI and subnets.
func (o *Network) NodeLocal() bool {
	d := o.Spec.DriverConfiguration
	return d != nil && d.Name != "" && d.Name != DriverOverlay
}

// OptionIPv4 is Docker's driver option that disables IPv4 on a network if it is "false". IPv6
// has its own field in the spec.
const OptionIPv4 = "com.docker.network.enable_ipv4"

// IPv4Enabled reports whether tasks on the network have IPv4 addresses.
func (o *Network) IPv4Enabled() bool { return o.enabled(OptionIPv4, true) }

// OptionEncrypted is Docker's driver option that encrypts packets between nodes. Every value
// except "false" enables it.
const OptionEncrypted = "encrypted"

// Encrypted reports whether packets between nodes are encrypted.
func (o *Network) Encrypted() bool { return o.enabled(OptionEncrypted, false) }

// enabled reports whether a driver option is enabled. It returns otherwise if the option is not
// set.
func (o *Network) enabled(option string, otherwise bool) bool {
	d := o.Spec.DriverConfiguration
	if d == nil {
		return otherwise
	}
	value, there := d.Options[option]
	if !there {
		return otherwise
	}
	on, err := strconv.ParseBool(value)
	return err != nil || on
}

// Kind implements Object.
func (*Network) Kind() Kind { return KindNetwork }

// Key implements Object.
func (o *Network) Key() string       { return o.ID }
func (o *Network) meta() *swarm.Meta { return &o.Meta }
func (o *Network) clone() Object     { c := *o; return &c }

// Kinds of Address and AddressReport.
const (
	KindAddress       Kind = "address"
	KindAddressReport Kind = "address-report"
)

// Address is a floating address. Nodes get the embedded part.
type Address struct {
	swarm.Meta
	floating.Address
	// Constraints choose the nodes that may hold the address.
	Constraints []string `json:",omitempty"`
	// Pending is set until the request that creates the address has seen a holder. It is removed again if that does not happen.
	Pending bool `json:",omitempty"`
	// Since is when the managers learned of the claim Last. Reason is the one that its node gave.
	Since  time.Time `json:",omitzero"`
	Reason string    `json:",omitempty"`
	// Moves counts the changes of the holder that the managers have seen.
	Moves uint64 `json:",omitempty"`
}

// Kind implements Object.
func (*Address) Kind() Kind { return KindAddress }

// Key implements Object.
func (o *Address) Key() string       { return o.Addr.String() }
func (o *Address) meta() *swarm.Meta { return &o.Meta }
func (o *Address) clone() Object     { c := *o; return &c }

// Address returns a floating address, or nil if there is none.
func (v *View) Address(a netip.Addr) *Address { return addressTable.in(v).get(a.String()) }

// Addresses returns all floating addresses in numerical order.
func (v *View) Addresses() []*Address {
	all := addressTable.in(v).all()
	slices.SortFunc(all, func(a, b *Address) int { return a.Addr.Compare(b.Addr) })
	return all
}

// AddressReport is what a node last said about the floating addresses. Each node has its own, so that their writes do not conflict.
type AddressReport struct {
	swarm.Meta
	NodeID   string
	Statuses []floating.Status
}

// Kind implements Object.
func (*AddressReport) Kind() Kind { return KindAddressReport }

// Key implements Object.
func (o *AddressReport) Key() string       { return o.NodeID }
func (o *AddressReport) meta() *swarm.Meta { return &o.Meta }
func (o *AddressReport) clone() Object     { c := *o; return &c }

// AddressReport returns the report of a node, or nil if there is none.
func (v *View) AddressReport(nodeID string) *AddressReport {
	return addressReportTable.in(v).get(nodeID)
}

// AddressReports returns all reports, sorted by the IDs of their nodes.
func (v *View) AddressReports() []*AddressReport { return addressReportTable.in(v).all() }
