package store

import (
	"testing"

	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

func TestReasonEndsWithItsMessage(t *testing.T) {
	var task Task
	if task.Explain(reasons.StaysAwake, "in new words: out of memory"); task.Why() != reasons.StaysAwake {
		t.Errorf("got %b, want the stored reason whatever the text", task.Why())
	}
	if task.Status.Err = "pulling image: 1 MB"; task.Why() != reasons.Pulling { // as a manager of an earlier version writes it
		t.Errorf("got %b, want the reason of the new text", task.Why())
	}
}
