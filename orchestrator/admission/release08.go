package admission

// This file has what a peer of release 0.8 still needs. Release 0.10 deletes it.

// reply08 has the fields of a joinReply that only nodes of 0.8 read.
type reply08 struct {
	// Encrypts says that nodes encrypt their traffic. Without it, a node of 0.8 does not find out whether it is behind NAT.
	Encrypts bool `json:",omitempty"`
}

var for08 = reply08{Encrypts: true}
