package protocol

// Enforcement says whether the nodes enforce the current network policy.
type Enforcement struct {
	// Workloads has all services, with their hooks, by their ID, and all live attachments by the ID of their task.
	Workloads map[string]Coverage
	// Restricted is about the restricted ranges. They concern all nodes with containers on networks of the cluster.
	Restricted Coverage
}

// Coverage says how far one policy has spread. It is in force if no node is missing.
type Coverage struct {
	// Nodes is the number of nodes concerned.
	Nodes int
	// Missing is sorted by ID.
	Missing []MissingNode
}

// MissingNode is a node that is not known to enforce a policy.
type MissingNode struct {
	ID, Hostname string
	Reason       Reason
	// Error is set if the node is failing. It is printable.
	Error string
}

// Reason says why a node is missing.
type Reason string

// The reasons.
const (
	// NodePending sends heartbeats, but has not acknowledged the change yet.
	NodePending Reason = "pending"
	// NodeSilent has no session with a manager that responds, or sends no heartbeats.
	NodeSilent Reason = "silent"
	// NodeDown may still run its containers, with the rules that it had.
	NodeDown    Reason = "down"
	NodeFailing Reason = "failing"
	// NodeUnsupported has a kernel that cannot filter.
	NodeUnsupported Reason = "unsupported"
	// NodeUpdating has a task that keeps a removed host port until it is replaced.
	NodeUpdating Reason = "updating"
)
