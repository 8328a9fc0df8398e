package report

import (
	"net/netip"
	"time"
)

// AddressesPath lists the floating addresses. The routes that change them are below it.
const AddressesPath = "/mesh/addresses"

// Address is a floating address.
type Address struct {
	Address netip.Addr
	// State is creating, active, moving, conflict, unknown or down.
	State string
	// Node and NodeID name the holder. They are empty if none is known.
	Node, NodeID string
	// Standby names the nodes that are ready to take over, the next one first.
	Standby []string
	// Since and Reason say when and why the holder took the address. Since is zero until the managers have stored that.
	Since  time.Time `json:",omitzero"`
	Reason string
	// Moves counts the changes of the holder.
	Moves uint64
	// Problem says what needs attention.
	Problem         string
	Constraints     []string
	Interface, Hook string
	Witness         netip.Addr
	// HookTimeout is how long the hook may take.
	HookTimeout time.Duration `json:",omitempty"`
}

// AddressSpec describes a new floating address. All fields are optional.
type AddressSpec struct {
	Constraints              []string
	Interface, Hook, Witness string
	HookTimeout              *time.Duration `json:",omitempty"`
}

// AddressUpdate changes a floating address.
type AddressUpdate struct {
	AddConstraints, RemoveConstraints []string
	// Witness is kept if it is nil. The empty string restores the default.
	Witness *string
	// HookTimeout is kept if it is nil.
	HookTimeout *time.Duration `json:",omitempty"`
}

// AddressMove moves a floating address to a node, or to its first standby if To is empty.
type AddressMove struct{ To string }

// AddressRemoval is the result of removing a floating address.
type AddressRemoval struct {
	// Unconfirmed names the nodes that may still answer for the address.
	Unconfirmed []string
	// Publishers names the services whose ports or routes were restricted to it.
	Publishers []string
}
