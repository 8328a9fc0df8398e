package dispatcher

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

// ack07 has the fields of a policyAck that only managers of 0.7 read.
type ack07 struct {
	// Revocations says that Behind covers them. Without it, such a manager counts a node as unconfirmed.
	Revocations bool `json:",omitempty"`
}

var covering = ack07{Revocations: true}
