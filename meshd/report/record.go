package report

import "time"

// Denials lists connections that network policy does not allow, the latest last.
type Denials struct {
	Denials []Denial
	// Gaps says why the list may be incomplete.
	Gaps []string
}

// Denial counts connections with the same ends and port on one node.
type Denial struct {
	Node, From, To string
	// Port is like "443/tcp", or "icmp", "lookup" for a DNS query, or "various".
	Port string
	// Verdict is "refused", or "audited" if the connections have passed only because of audit mode.
	Verdict, Reason string
	Count           uint64
	First, Last     time.Time
}

// Suggestion has the labels that allow what was seen in audit mode, and what was refused.
type Suggestion struct {
	// First and Last are the times of the earliest and the latest connection, or zero if there was none.
	First, Last time.Time
	Services    []SuggestedLabels
	// Gaps says why connections may be missing.
	Gaps []string
}

// SuggestedLabels has the values of mesh.allow.from and mesh.allow.to for a service. Name is its name in the stack file.
type SuggestedLabels struct {
	Name, From, To string
	Notes          []string
	// Audit says that the service should stay in audit mode, because its needs are unknown.
	Audit bool `json:",omitempty"`
}
