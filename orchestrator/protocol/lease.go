package protocol

// PathLeases takes a LeaseRequest. Any manager accepts it, and the leader decides (package fence).
const PathLeases = "/v1/leases"

// LeaseRequest asks for the leases of fenced tasks, or renews them.
type LeaseRequest struct {
	// Tasks are the IDs of the sender's tasks that run or are about to start.
	Tasks []string
}

// LeaseReply has the answers by task ID.
type LeaseReply struct {
	Leases map[string]LeaseAnswer
}

// LeaseAnswer is the leader's decision about one task.
type LeaseAnswer struct {
	// Granted says that the task may run.
	Granted bool `json:",omitempty"`
	// Unfenced says that it no longer needs a lease for that.
	Unfenced bool `json:",omitempty"`
	// Reason tells users why the lease was not granted.
	Reason string `json:",omitempty"`
}
