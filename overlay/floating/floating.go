// Package floating defines the types for floating IPs. A floating IP is an address that one of several nodes holds at a
// time. Managers choose the candidate nodes. The candidates elect the owner among themselves (package elect), so that
// the address can fail over without a quorum of managers. Package announce configures the address on the owner.
//
// A node checks its own connectivity by probing a witness, which is its gateway by default. The witness must be
// reachable through the interface of the address. If the witness fails together with all other candidates, the last
// node releases the address. Nodes that a switch isolates from each other agree on one owner only if their gateway
// answers pings.
package floating

import (
	"cmp"
	"net/netip"
	"time"
)

// Limits of the addresses of a cluster, and of the candidates of one address.
const (
	MaxAddresses  = 64
	MaxCandidates = 8
)

// The default and the limit of Address.HookTimeout. The unit meshd-shutdown allows for the limit.
const DefaultHookTimeout, MaxHookTimeout = 30 * time.Second, 3 * time.Minute

// Address is what the managers say about a floating address.
type Address struct {
	// ID tells an address from one that was removed before.
	ID   string
	Addr netip.Addr
	// Interface gets the address. If it is empty, each node chooses the interface by its subnets.
	Interface string `json:",omitempty"`
	// Hook is a program on the nodes that directs the address to the node that runs it. Without one, the holder announces the address on its link.
	Hook string `json:",omitempty"`
	// HookTimeout limits all attempts of the hook together. Zero means the default.
	HookTimeout time.Duration `json:",omitempty"`
	// Witness is a machine whose response shows that a node still has its network. The default is the node's gateway.
	Witness netip.Addr `json:",omitzero"`
	// Candidates are the IDs of the nodes that may take the address, the preferred one first. Their order alone moves nothing. A holder
	// that is not listed hands the address over as soon as a candidate can take it.
	Candidates []string `json:",omitempty"`
	// Last is the newest claim that the managers know. The candidates may know a newer one.
	Last Ownership `json:",omitzero"`
	// MoveTo asks the holder of Last to hand the address to this node. A new holder ends the request.
	MoveTo string `json:",omitempty"`
}

// HookTime returns how long the hook may take, or zero if there is none.
func (a Address) HookTime() time.Duration {
	if a.Hook == "" {
		return 0
	}
	return cmp.Or(a.HookTimeout, DefaultHookTimeout)
}

// HookDelay returns how much longer than by default the hook may take. Whatever waits for a hook adds it.
func (a Address) HookDelay() time.Duration { return max(0, a.HookTime()-DefaultHookTimeout) }

// Ownership says that a node has taken an address.
type Ownership struct {
	Node string
	// Term grows with each change of the holder.
	Term uint64
}

// Status is what a node says about an address.
type Status struct {
	// ID is that of the Address.
	ID string
	// Claim is the newest one that the node knows.
	Claim Ownership `json:",omitzero"`
	// Holds says that this node answers for the address: it has announced it, or the hook has succeeded.
	Holds bool `json:",omitempty"`
	// Reason says why this node took the address.
	Reason string `json:",omitempty"`
	// Draining says that this node has handed the address over, and still serves earlier connections.
	Draining bool `json:",omitempty"`
	// Problem says why the node cannot hold the address.
	Problem string `json:",omitempty"`
	// InUse says that the Problem is a machine that has the address without meshd. That may be the node itself.
	InUse bool `json:",omitempty"`
}
