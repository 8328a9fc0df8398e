package store

import (
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/overlay/floating"
)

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
