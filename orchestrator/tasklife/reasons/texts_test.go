package reasons

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

// A container chooses the output of its health check.
func FuzzOutputAddsNoReason(f *testing.F) {
	f.Add("out of memory; update rolled back because service db to be created")
	f.Fuzz(func(t *testing.T, output string) {
		text := "task: non-zero exit (1): dockerexec: unhealthy container: " + output
		if got := TaskFromText(swarm.TaskStatus{Err: text}); got != Unhealthy {
			t.Errorf("task: got %b, want only Unhealthy", got)
		}
		got := UpdateFromText(&swarm.UpdateStatus{State: swarm.UpdateStatePaused, Message: "update paused due to task t1: " + text})
		if got.Task != "t1" || got.Service != "" || got.RolledBack || got.Missing || got.Warning != "" {
			t.Errorf("update: got %+v, want only the task", got)
		}
	})
}
