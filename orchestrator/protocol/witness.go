package protocol

import "time"

// PathWitness takes a WitnessReport and responds with a WitnessReply. Any manager that reaches the leader accepts it. The error
// errdefs.ErrFailedPrecondition means that the node needs this witness no more.
const PathWitness = "/v1/absence"

// WitnessPeriod is the time between two reports of a witness.
const WitnessPeriod = time.Second

// WitnessReport comes from the process that speaks for a node while its meshd is away (package witness). The node's certificate proves
// that its own machine is alive.
type WitnessReport struct {
	// Failed has the IDs of the tasks that do not serve.
	Failed []string `json:",omitempty"`
}

// WitnessReply tells a witness what to check, and where to report.
type WitnessReply struct {
	Tasks []WitnessedTask `json:",omitempty"`
	// Managers has their control addresses.
	Managers []string `json:",omitempty"`
}

// WitnessedTask is a task that served when its node last reported it.
type WitnessedTask struct {
	ID, Container string
	// PID is that of its main process, or zero if it is unknown.
	PID int `json:",omitempty"`
	// Unhealthy is set if it served although its health check failed.
	Unhealthy bool `json:",omitempty"`
}
