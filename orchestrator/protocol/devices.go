package protocol

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/wellknown"
)

// PathHandshakes returns the Handshakes of a node to a manager.
const PathHandshakes = "/v1/handshakes"

// Handshakes is the state of a node's gateway for devices. It is zero on other nodes.
type Handshakes struct {
	// Last has an entry for the address of each device that the gateway admits.
	Last  map[netip.Addr]time.Time
	Error string
}

// Gateway is where devices enter the cluster. Their files have all of it but the entry, so only that can change.
type Gateway struct {
	Range wellknown.VPNRange
	Port  uint16
	// PrivateKey reaches only the nodes that may be the entry.
	PrivateKey []byte `json:",omitempty"`
	// Entry is the ID of a node, or a floating address.
	Entry string
}

// Entries returns the IDs of the nodes that are the entry, or may become it without a manager.
func (g Gateway) Entries(all []floating.Address) []string {
	for _, a := range all {
		if a.Addr.String() == g.Entry {
			return append([]string{a.Last.Node}, a.Candidates...)
		}
	}
	return []string{g.Entry}
}

// Device is a computer or a phone with a WireGuard client.
type Device struct {
	ID, Name  string
	Addr      netip.Addr
	PublicKey []byte `json:",omitempty"`
	// Stacks and Networks are names, so that they outlast a removal.
	Stacks, Networks []string `json:",omitempty"`
	// Confined limits it to the networks that a deployer's tasks could join: those named after the stack, and those in Granted.
	Confined bool     `json:",omitempty"`
	Granted  []string `json:",omitempty"`
	// Inbound lets the tasks that it reaches call it.
	Inbound bool `json:",omitempty"`
	Expires time.Time
}

// Reaches reports whether the device reaches the tasks of a stack on a network.
func (d Device) Reaches(stack, network string) bool {
	return slices.Contains(d.Networks, network) ||
		slices.Contains(d.Stacks, stack) && (!d.Confined || strings.HasPrefix(network, stack+"_") || slices.Contains(d.Granted, network))
}

// VPN has the gateway and its devices. It is zero if there are none.
type VPN struct {
	Gateway
	Devices []Device `json:",omitempty"`
}
