// Package elect decides which node holds each floating IP, without a manager. overlay/floating/DESIGN.md describes the
// election.
//
// The type machine (machine.go) is the pure state machine of one address on one node. An [Elector] runs these state
// machines.
//
//	GOROUTINE        OWNS                                  ENDS
//	run              the machines; Link.Sense, Link.Probe  its ctx
//	one per address  a call of Prepare, Take or Release    with the call, within run
//	one per probe    a call of Peers.Reach                 after a second, within run
package elect

import (
	"context"
	"log/slog"

	"github.com/meshd/meshd/overlay/floating"
)

// Config configures an Elector. Only Earlier is optional.
type Config struct {
	NodeID string
	Link   Link
	Peers  Peers
	// Connected reports whether this node is in contact with a manager that has a leader. It must not block.
	Connected func() bool
	// Earlier are the last statuses of an earlier daemon. Holds must be set only if the kernel still answers for the address.
	Earlier []floating.Status
	// Changed is called from run with the states of all addresses whenever one changes. It must not block.
	Changed func([]State)
	Logger  *slog.Logger
}

// State is what this node knows about an address. Its Claim names the holder. A removed address has a State until it is released.
type State struct {
	floating.Status
	// Lease says that another node could take over, so the address should expire if this daemon stays dead.
	Lease bool
}

// Link is this node's kernel and hook. For each address, only one of Prepare, Take and Release runs at a time.
type Link interface {
	// Sense returns the node's condition, and what has arrived since the last call. It must not block.
	Sense(floating.Address) Sense
	// Probe sends packets. It must not block.
	Probe(floating.Address, Probe)
	// Prepare gets the connections of the node that hands the address over. Take or Release follows, also after an error.
	Prepare(ctx context.Context, a floating.Address, from string) error
	// Take answers for the address, and announces it or runs the hook. It is repeated when clients may have learned of another holder.
	// from is set only after Prepare. Release follows an error, unless the node held the address before.
	Take(ctx context.Context, a floating.Address, from string) error
	// Release returns once the node neither answers for the address nor announces it. to is set only in a planned handover. It is
	// repeated after an error.
	Release(ctx context.Context, a floating.Address, to string) error
}

// Probe says which packets to send. An address with a hook uses only Witness.
type Probe struct {
	// Ask asks the link who has the address.
	Ask bool
	// Everyone requires a broadcast for Ask. Otherwise it may go to the machine that answered last.
	Everyone bool
	// Challenge marks Ask, so that the holder senses Challenged.
	Challenge bool
	// Witness asks the witness for a sign of life.
	Witness bool
	// Relay pings the address by way of the gateway.
	Relay bool
	// Echo pings the witness twice: from the floating address, and from the node's own.
	Echo bool
}

// Sense is what a node finds out by itself.
type Sense struct {
	// Problem says why the node cannot answer for the address at all, for example without a carrier. A holder gives it up.
	Problem string
	// Unready says that the node cannot serve: it is starting. It takes nothing. Outdated says that its data plane has since failed
	// to apply a change. It takes the address only as a last resort. A holder hands the address over if either lasts.
	Unready, Outdated bool

	// Other is the hardware address of another machine that has answered for the address or announced it, or empty.
	Other string
	// Own is this node's hardware address, in the same form. It breaks ties.
	Own string
	// Challenged, Witness and Relayed say that a challenge, a response of the witness, or a response to Relay has arrived.
	Challenged, Witness, Relayed bool
	// EchoFloating and EchoOwn say which responses to Echo have arrived.
	EchoFloating, EchoOwn bool
}

// Peers connects the nodes; see gossip.Gossip. Only Reach may block.
type Peers interface {
	// Listen sets the receiver of messages.
	Listen(func(from string, message []byte))
	// Send sends a message to a node, or to all if to is empty. It may get lost.
	Send(to string, message []byte)
	// Reach reports whether the kernel of a node responds before ctx ends.
	Reach(ctx context.Context, node string) bool
	// GivenUp reports whether the managers consider a node down, or have removed it.
	GivenUp(node string) bool
	// Suspect has nodes checked at once, so that their tasks get no connections if they are dead.
	Suspect(nodes []string)
}
