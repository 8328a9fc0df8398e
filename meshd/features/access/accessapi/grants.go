package accessapi

// Grants is what the deployers of a stack may use beyond it.
type Grants struct {
	Stack                                 string
	Hosts, Ports, Networks, Paths, Images []string `json:",omitempty"`
	// MaxReplicas and MaxMemory, in bytes, limit the sum of all services. Zero means no limit. In a change, nil keeps the limit.
	MaxReplicas, MaxMemory *int64 `json:",omitempty"`
	// Warnings is only set in the response to a change.
	Warnings []string `json:",omitempty"`
}

// ChangeGrants adds grants, or takes them back.
type ChangeGrants struct {
	Grants
	Remove bool `json:",omitempty"`
}
