package takeover

import (
	"context"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
)

// commitTime is how long a manager may take to store a deploy after its client has died.
const commitTime = 5 * time.Second

var settleRetry = tick.Backoff{Min: time.Second, Max: 30 * time.Second}

// isAlive reports whether the result of composeapi.Process stands for a process that runs. It is false for one that meshd cannot see.
func isAlive(client string) bool {
	pid, _, _ := strings.Cut(client, " ")
	return client != "" && composeapi.Process(pid) == client
}

// Run settles the take-overs whose clients have died, also with the machine, until ctx ends.
func (h *Host) Run(ctx context.Context) error {
	for failures := 0; ; {
		var next <-chan time.Time
		for _, name := range h.taken() {
			r, err := h.load(name)
			if err != nil || r.Client == "" { // Reserve reports the error
				continue
			}
			if !isAlive(r.Client) && tick.Sleep(ctx, commitTime) {
				err = h.settle(ctx, name, r.Client)
			}
			if err != nil {
				failures++
				h.Log.Warn("cannot settle an interrupted take-over, retrying", "project", name, "error", err)
			}
			next = time.After(settleRetry.Delay(max(failures, 1)))
		}
		if next == nil {
			failures = 0
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-h.Stopped:
		case <-next:
		}
	}
}

// settle finishes the take-over of a client if its deploy was stored, and undoes it otherwise.
func (h *Host) settle(ctx context.Context, name, client string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r, err := h.load(name); err != nil || r.Client != client { // a user has gone on
		return err
	}
	deployed, err := h.Deployed(ctx, name)
	if err != nil {
		return err
	}
	if deployed {
		h.Log.Info("finishing an interrupted take-over", "project", name)
		return h.finish(ctx, composeapi.Move{Project: name})
	}
	h.Log.Warn("undoing an interrupted take-over", "project", name)
	return h.giveBack(ctx, composeapi.Move{Project: name, Start: true})
}
