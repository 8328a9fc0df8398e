package elect

import (
	"encoding/json"
	"slices"

	"github.com/meshd/meshd/overlay/floating"
)

// phase is what a node does with an address. Its values are sent to other nodes.
type phase uint8

const (
	standby phase = iota
	preparing
	taking
	holding
	releasing
)

// fitness says how well a node could serve an address. Its values are sent to other nodes.
type fitness uint8

const (
	unable fitness = iota
	// poor is a node whose witness is silent, or whose data plane or last Take has failed.
	poor
	good
)

// note is all that a node tells others about an address. Each one replaces the last, so none needs an acknowledgement.
type note struct {
	ID string `json:"i"`
	// Seq orders the notes of a node.
	Seq   int64   `json:"q"`
	Phase phase   `json:"p,omitempty"`
	Fit   fitness `json:"f,omitempty"`
	// Claim is the sender's own while it takes or holds the address, and otherwise that of the holder.
	Claim floating.Ownership `json:"c,omitzero"`
	// Misses says that the holder does not respond to the sender.
	Misses bool `json:"m,omitempty"`
	// Lone says that the sender has lately been without a majority of the candidates.
	Lone bool `json:"l,omitempty"`
	// To is the node to which the sender offers the address, and From the one whose offer it has accepted.
	To   string `json:"t,omitempty"`
	From string `json:"o,omitempty"`
}

// claims reports whether the sender may be answering for the address, and means to go on.
func (n note) claims() bool { return n.Phase == taking || n.Phase == holding }

// beats reports whether the sender of n keeps an address that the sender of o claims too.
func (n note) beats(o note) bool {
	if n.Lone != o.Lone && n.From != o.Claim.Node && o.From != n.Claim.Node {
		return o.Lone
	}
	return n.Claim.Newer(o.Claim)
}

const (
	// maxMessage is the size of a message in bytes that gossip can carry.
	maxMessage = 900
	// maxID is the longest ID of a node in bytes.
	maxID = 64
)

// encode returns messages that together have the notes.
func encode(notes []note) [][]byte {
	message, _ := json.Marshal(notes) // it cannot fail for this type
	if half := len(notes) / 2; len(message) > maxMessage && half > 0 {
		return append(encode(notes[:half]), encode(notes[half:])...)
	}
	return [][]byte{message}
}

// decode returns the valid notes of a message. A node can claim an address only for itself.
func decode(from string, message []byte) []note {
	var notes []note
	if len(message) > maxMessage || json.Unmarshal(message, &notes) != nil {
		return nil
	}
	return slices.DeleteFunc(notes, func(n note) bool {
		return n.Phase > releasing || n.Fit > good || len(n.Claim.Node) > maxID || n.claims() && n.Claim.Node != from
	})
}
