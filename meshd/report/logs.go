package report

import "time"

// LogLine is a line that a task wrote, or an error.
type LogLine struct {
	Time time.Time `json:",omitzero"`
	// Service and Node are names, and Task is an ID. The service and the task may no longer exist.
	Service string `json:",omitempty"`
	Node    string `json:",omitempty"`
	Task    string `json:",omitempty"`
	Slot    int    `json:",omitempty"`
	// Replica is the slot, "pre-start" for a hook, or else the beginning of the task's ID.
	Replica string `json:",omitempty"`
	Stderr  bool   `json:",omitempty"`
	// Text has no newline at its end.
	Text string `json:",omitempty"`
	// Bytes is the exact text if that is not valid UTF-8.
	Bytes []byte `json:",omitempty"`
	// Partial says that the task wrote no newline after the text.
	Partial bool `json:",omitempty"`
	// Error says which lines are missing, and names the node. If it is set, Time and Text are not.
	Error string `json:",omitempty"`
	// Warning says that the error is expected, and does not make the search fail.
	Warning bool `json:",omitempty"`
}
