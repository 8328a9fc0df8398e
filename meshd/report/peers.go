package report

import (
	"net/netip"
	"time"
)

// ProofPath is where a new node serves the findings that show whether its network works. Clients reach it only through a manager.
const ProofPath = NetPath + "proof"

// LinkState says whether the path to another node works.
type LinkState string

// States of a path. LinkUnmeasured means that the other node runs no meshd that responds to probes, or that its turn has not come yet.
const (
	LinkOK         LinkState = "ok"
	LinkBroken     LinkState = "broken"
	LinkUnmeasured LinkState = "not measured"
)

// Peer describes one path from a node to another. Two nodes have a second one if only some of their networks are encrypted.
type Peer struct {
	// Node is the ID of the other node. Hostname is empty if another node had that name first.
	Node, Hostname string
	Addr           netip.Addr
	// Path is direct, tunnel or encrypted.
	Path  string
	State LinkState
	// RoundTrip includes the time that both daemons take. It is zero if it is unknown.
	RoundTrip time.Duration `json:",omitempty"`
	// Loss is the share of recent probes without a response, from 0 to 1.
	Loss float64 `json:",omitempty"`
	// MTU is the largest packet that passes between the machines in bytes, or zero if it is unknown.
	MTU int `json:",omitempty"`
	// Fault and Advice are set if State is LinkBroken.
	Fault, Advice string `json:",omitempty"`
}
