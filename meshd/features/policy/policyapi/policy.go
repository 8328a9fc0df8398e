package policyapi

// Policy describes the network policy of the cluster, or of some services and containers.
type Policy struct {
	// Workloads are those that have a policy or one of its labels, sorted by name.
	Workloads []WorkloadPolicy
	// Defaults has the mode for "stack NAME" and "network NAME".
	Defaults   map[string]string `json:",omitempty"`
	Restricted []string          `json:",omitempty"`
	// Missing are the nodes concerned that are not known to enforce all of it, sorted by host name.
	Missing []MissingNode `json:",omitempty"`
	// Held are the services whose new rules wait with their version, for a dependency or a hook.
	Held []string `json:",omitempty"`
	// Changed says that the last update of one of the services has changed its policy.
	Changed bool `json:",omitempty"`
	// Warnings name what policies and restricted ranges cannot cover, and invalid labels of the swarm.
	Warnings []string `json:",omitempty"`
}

// Values of WorkloadPolicy.Mode.
const (
	PolicyEnforced = "enforce"
	PolicyAudited  = "audit"
	PolicyOpen     = "open"
)

// WorkloadPolicy is the effective policy of a service, or of a container that was started by hand.
type WorkloadPolicy struct {
	// Name is written as in a rule.
	ID, Name string
	Mode     string
	// Origin is the key in Policy.Defaults, if the mode comes from there.
	Origin string `json:",omitempty"`
	// From and To have "any" if the side is open, and "none" if it is closed without rules.
	From, To []PolicyRule
	// Acknowledged of the Nodes concerned enforce the policy.
	Nodes, Acknowledged int
	// Partial says that some of its traffic does not pass meshd.
	Partial  bool     `json:",omitempty"`
	Warnings []string `json:",omitempty"`
}

// PolicyRule is a rule as in a label, with the full names of services.
type PolicyRule struct {
	Rule string
	// Implied says that the rule follows from a published port or a route.
	Implied bool `json:",omitempty"`
	// Problem says why the rule allows nothing.
	Problem string `json:",omitempty"`
}

// MissingNode is a node that is not known to enforce a policy.
type MissingNode struct {
	ID, Hostname string
	// Reason is pending, silent, down, failing or unsupported.
	Reason string
	Error  string `json:",omitempty"`
}

// Restriction is a request to change the restricted ranges.
type Restriction struct{ Add, Remove []string }
