package policyapi

import "time"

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
