package floatingapi

import (
	"net/netip"
	"time"
)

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

// CreateRequest describes a new floating address. All fields are optional.
type CreateRequest struct {
	Constraints              []string
	Interface, Hook, Witness string
	HookTimeout              *time.Duration `json:",omitempty"`
}

// UpdateRequest changes a floating address.
type UpdateRequest struct {
	AddConstraints, RemoveConstraints []string
	// Witness is kept if it is nil. The empty string restores the default.
	Witness *string
	// HookTimeout is kept if it is nil.
	HookTimeout *time.Duration `json:",omitempty"`
}

// MoveRequest moves a floating address to a node, or to its first standby if To is empty.
type MoveRequest struct{ To string }

// Removal is the result of removing a floating address.
type Removal struct {
	// Unconfirmed names the nodes that may still answer for the address.
	Unconfirmed []string
	// Publishers names the services whose ports or routes were restricted to it.
	Publishers []string
}

// The states of an address.
const (
	Creating = "creating"
	Active   = "active"
	Moving   = "moving"
	// Conflict means that several machines answer for the address.
	Conflict = "conflict"
	// Unknown means that the last holder does not respond, and that no other node has taken over. Its kernel may still answer.
	Unknown = "unknown"
	// Down means that no node holds the address.
	Down = "down"
)

// Held reports whether exactly one machine is known to answer for the address.
func (s Address) Held() bool { return s.State == Active || s.State == Moving }

// Advice says what to do about the Problem.
func (s Address) Advice() string {
	switch s.State {
	case Conflict:
		return "remove the address from machines that have it without meshd, and check that the nodes reach each other"
	case Unknown:
		return "check that the machine and its meshd run; no other node takes the address while that one answers for it"
	default:
		return "at least two active nodes should satisfy its constraints, and be on its link or have its hook"
	}
}
