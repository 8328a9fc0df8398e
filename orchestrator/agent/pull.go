package agent

import (
	"context"
	"errors"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// maxPullRetries limits the attempts to pull an image again. After that the task is rejected,
// and the managers create another, perhaps on another node.
const maxPullRetries = 5

// maxStalls limits the attempts that stall, since each takes minutes.
const maxStalls = 3

// noteImage shows the progress of a pull at once, and keeps a warning for the task's following states.
func (w *worker) noteImage(why reasons.Task, text string) {
	if w.imageWarning = text; why != reasons.LocalImage {
		w.imageWarning = ""
		w.explain(why, text)
	}
}

// imageReason returns the reason for imageWarning.
func (w *worker) imageReason() reasons.Task {
	if w.imageWarning == "" {
		return 0
	}
	return reasons.LocalImage
}

// retryPull waits for the next attempt to pull the image. It returns false if there were enough
// attempts.
func (w *worker) retryPull(ctx context.Context, err error) bool {
	if w.pulls == 0 {
		w.pullBegan = time.Now()
	}
	w.pulls++
	delay := w.agent.cfg.PullBackoff.Delay(w.pulls)
	if errors.Is(err, ErrRegistry) {
		delay = min(delay, w.agent.cfg.PullTimeout-time.Since(w.pullBegan))
	}
	if errors.Is(err, ErrStalled) {
		w.stalls++
	}
	if w.pulls > maxPullRetries || w.stalls == maxStalls || delay <= 0 {
		return false
	}
	w.publish(reasons.PullRetried, func(s *swarm.TaskStatus) { s.Err = err.Error() }) // shows users why the task is waiting
	w.waitForRetry(ctx, delay, err)
	return true
}
