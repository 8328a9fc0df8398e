package doctor

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

// Release07 has the fields of a Report that only release 0.7 reads.
type Release07 struct {
	// RealPath says that Ways were tested on the path of containers' packets. Without it, release 0.7 advises to upgrade the node.
	RealPath bool `json:",omitempty"`
}

// For07 returns the values that every node reports.
func For07() Release07 { return Release07{RealPath: true} }
