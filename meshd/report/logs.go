package report

import "time"

// LogsPath is the route that streams the logs of a stack or of services, as one LogLine per line. Its parameters are stack, service (may
// be repeated), since and until (seconds since 1970), grep (a regular expression), tail (per task) and follow.
const LogsPath = "/mesh/logs"

// LogLine is a line that a task wrote, or an error.
type LogLine struct {
	Time time.Time `json:",omitzero"`
	// Service and Node are names, and Task is an ID. The service and the task may no longer exist.
	Service string `json:",omitempty"`
	Node    string `json:",omitempty"`
	Task    string `json:",omitempty"`
	// Replica is the number of the task's slot, or the ID of its node if it has none.
	Replica string `json:",omitempty"`
	Stderr  bool   `json:",omitempty"`
	// Text has no newline at its end.
	Text string `json:",omitempty"`
	// Error says which lines are missing, and names the node. If it is set, Time and Text are not.
	Error string `json:",omitempty"`
}
