package agent

import (
	"context"
	"errors"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// maxPullRetries limits the attempts to pull an image again. After that the task is rejected,
// and the managers create another, perhaps on another node.
const maxPullRetries = 5

// retryPull waits for the next attempt to pull the image. It returns false if there were enough
// attempts.
func (w *worker) retryPull(ctx context.Context, err error) bool {
	if w.pulls == 0 {
		w.pullBegan = w.stepBegan
	}
	w.pulls++
	delay := w.agent.cfg.PullBackoff.Delay(w.pulls)
	if errors.Is(err, ErrRegistry) {
		delay = min(delay, w.agent.cfg.PullTimeout-time.Since(w.pullBegan))
	}
	if w.pulls > maxPullRetries || delay <= 0 {
		return false
	}
	w.publish(func(s *swarm.TaskStatus) { s.Err = err.Error() }) // shows users why the task is waiting
	w.waitForRetry(ctx, delay, err)
	return true
}
