package agent

import (
	"context"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/protocol"
)

const (
	// The pauses between two checks. A command costs more, since the engine starts a process for it.
	requestPause, commandPause = 500 * time.Millisecond, time.Second
	timeout                    = 5 * time.Second
	// A primary yields to another claimant if so many checks in a row have had no result, for so long. It fails after maxDoubt, which is
	// longer than the pause for a backup.
	maxMisses, maxSilence, maxDoubt = 3, 10 * time.Second, 90 * time.Second
	// A primary whose check fails yields to another claimant at once. Otherwise it keeps its clients until so many checks in a row have
	// failed, for so long.
	maxFailures, maxFailing = 3, 10 * time.Second
	// textPause limits the writes to the cluster's log for a replica that fails in changing ways.
	textPause = 30 * time.Second
)

// noResponse is the failure of a task whose checks have had no result.
const noResponse = "no response"

// PrimaryChecker runs checks in containers.
type PrimaryChecker interface {
	// CheckPrimary returns why a container fails a check, or "" if it passes. An error means that the check has no result.
	CheckPrimary(ctx context.Context, id string, pid int, c primary.Check) (failure string, err error)
}

// primaryTask is a running task.
type primaryTask struct {
	Container string
	PID       int
	// Last is the claim that the managers have.
	Last protocol.PrimaryCheck
	// Check returns the present value of the label, or "" if the checks are to end.
	Check func() string
	// Report gets each result.
	Report func(protocol.PrimaryCheck)
}

// watchPrimary checks a task until ctx or the checks end. An engine that restarts says nothing about the task, which runs on.
func watchPrimary(ctx context.Context, checker PrimaryChecker, t primaryTask) {
	misses, answered, changed := 0, time.Now(), time.Time{}
	failures, passed := 0, time.Now()
	for value := t.Check(); value != ""; value = t.Check() {
		failure, pause, err := t.try(ctx, checker, value)
		next := protocol.PrimaryCheck{Passes: failure == "", Failure: failure, Check: primary.Sum(value)}
		switch misses++; {
		case ctx.Err() != nil:
			return
		case err == nil && failure == "":
			misses, failures, answered, passed = 0, 0, time.Now(), time.Now()
		case err == nil:
			misses, failures, answered = 0, failures+1, time.Now()
			next.Passes = t.Last.Passes && next.Check == t.Last.Check && (failures < maxFailures || time.Since(passed) < maxFailing)
		case misses >= maxMisses && time.Since(answered) >= maxSilence:
			next.Passes, next.Failure = t.Last.Passes && (errdefs.IsUnavailable(err) || time.Since(answered) < maxDoubt), noResponse
		default:
			next = t.Last
		}
		if next != t.Last && (next.Passes || t.Last.Passes || next.Check != t.Last.Check || time.Since(changed) >= textPause) {
			t.Last, changed = next, time.Now()
		}
		t.Report(t.Last)
		tick.Sleep(ctx, pause)
	}
}

func (t primaryTask) try(ctx context.Context, checker PrimaryChecker, value string) (failure string, pause time.Duration, _ error) {
	c, invalid := primary.Parse(value)
	if invalid != nil { // an earlier manager has accepted it
		return "the label is invalid", timeout, nil //nolint:nilerr // that is a result
	}
	if pause = commandPause; c.URL != "" {
		pause = requestPause
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	failure, err := checker.CheckPrimary(ctx, t.Container, t.PID, c)
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return failure, pause, err
}
