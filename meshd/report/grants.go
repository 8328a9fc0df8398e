package report

import "github.com/moby/moby/api/types/swarm"

// GrantsPath lists Grants, and takes a ChangeGrants.
const GrantsPath = "/mesh/grants"

// Grants is what the deployers of a stack may use beyond it.
type Grants struct {
	Stack                                 string
	Hosts, Ports, Networks, Paths, Images []string `json:",omitempty"`
	// MaxReplicas and MaxMemory, in bytes, limit the sum of all services. Zero means no limit. In a change, nil keeps the limit.
	MaxReplicas, MaxMemory *int64 `json:",omitempty"`
	// Warnings is only set in the response to a change.
	Warnings []string `json:",omitempty"`
}

// StackCheck asks at StacksPath+"NAME/check" what a deploy lacks. allow.Intent describes the fields.
type StackCheck struct {
	Services []swarm.ServiceSpec
	Builds   []string `json:",omitempty"`
	Refused  string   `json:",omitempty"`
	Prune    bool     `json:",omitempty"`
}

// StackChecked is the response to a StackCheck. Refusal is empty if the deploy may pass.
type StackChecked struct{ Refusal string }

// ChangeGrants adds grants, or takes them back.
type ChangeGrants struct {
	Grants
	Remove bool `json:",omitempty"`
}
