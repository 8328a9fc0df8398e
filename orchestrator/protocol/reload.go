package protocol

import "fmt"

// Reload asks a node to rewrite the secrets and configs of a running task, and to signal its process. The node reports the result as the
// message of the task's status, which it saves and which managers limit.
type Reload struct {
	// Number counts the reloads of the task.
	Number uint64
	Signal string
}

// Done returns the status message of a task that has got the files and the signal.
func (r Reload) Done() string { return fmt.Sprintf("reload %d done", r.Number) }

// Failed returns the status message of a task that cannot get them.
func (r Reload) Failed() string { return fmt.Sprintf("reload %d failed", r.Number) }

// EndsWith reports whether a status message is the result of this reload.
func (r Reload) EndsWith(message string) bool {
	return r.Number > 0 && (message == r.Done() || message == r.Failed())
}
