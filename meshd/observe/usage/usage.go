// Package usage declares the endpoints and types for the CPU time, memory and requests of services and tasks.
//
// Package recorder measures CPU time and memory on each node. A manager collects the samples only when a client asks (meshd/api/services),
// so they cause no raft writes and no traffic at rest. Samples are counted back from the present, so the clocks of nodes need not agree.
//
// The figures come from cgroups. If the memory controller is disabled, memory is reported as zero.
package usage

import (
	"net/url"
	"time"
)

const (
	// NodePath is where nodes serve a NodeReport to managers.
	NodePath = "/mesh/net/usage"
	// Step is the time between two samples.
	Step = 10 * time.Second
	// Span is the time that a History covers at most.
	Span = time.Hour
	// Samples is the maximum length of a History.
	Samples = int(Span / Step)
)

// Figures is the usage of a task, or the sum of several.
type Figures struct {
	// CPU is the number of busy processors, averaged over about one Step.
	CPU float64
	// Memory is in bytes. As in docker stats, it leaves out the inactive page cache.
	Memory uint64
	// The limits are zero if there is none. A sum has a limit only if each of its tasks has one.
	CPULimit    float64 `json:",omitempty"`
	MemoryLimit uint64  `json:",omitempty"`
	History     History `json:",omitzero"`
}

// History has one sample for each Step, and zeros where nothing was measured. Both lists have the same length and end at the present.
// They contain no times, so the clocks of nodes need not agree.
type History struct {
	CPU    []float32
	Memory []uint64
}

// Report is the usage of services, sorted by name.
type Report struct {
	Time time.Time
	// Step is the time between two samples in seconds.
	Step     int
	Services []Service
	// Missing is empty unless the figures are partial.
	Missing []Missing `json:",omitempty"`
}

// Service is the sum of a service's tasks. Its History includes tasks that have exited.
type Service struct {
	ID, Name string
	// Running is the number of tasks with a process, and Measured the number of those that the figures include.
	Running, Measured int
	Figures
	Tasks []Task `json:",omitempty"`
}

// Task is the usage of a task with a process.
type Task struct {
	ID, Name     string
	Slot         int
	NodeID, Node string
	Figures
}

// Missing says why some or all figures of a node are missing.
type Missing struct{ NodeID, Node, Reason string }

// Query selects what a report contains.
type Query struct {
	// Service is the ID of a service, or empty for all services.
	Service string
	// History asks for the history of Service.
	History bool
	// Tasks are the IDs of the tasks whose own history is wanted too.
	Tasks []string
}

// Encode returns the query string for NodePath.
func (q Query) Encode() string {
	v := url.Values{"service": {q.Service}, "task": q.Tasks}
	if q.History {
		v.Set("history", "1")
	}
	return v.Encode()
}

// NodeReport is the usage on one node.
type NodeReport struct {
	// Tasks is indexed by task ID.
	Tasks map[string]Figures
	// History is that of Query.Service. Interrupted reports whether a restart of meshd has lost a part of it.
	History     History `json:",omitzero"`
	Interrupted bool    `json:",omitempty"`
}
