package report

// Bundle is a part of a bug report.
type Bundle struct {
	Files map[string][]byte
	// Missing says what could not be collected, and why.
	Missing []string `json:",omitempty"`
	// Nodes has the hostnames of the nodes to ask next, by ID.
	Nodes map[string]string `json:",omitempty"`
}
