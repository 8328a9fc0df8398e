package policies

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/report"
)

// AfterChange waits until all nodes refuse what a command has taken away from the named objects since it began.
func (w Waiter) AfterChange(ctx context.Context, began time.Time, names []string) error {
	return stored(w.awaitRevocations(ctx, began, names))
}

// awaitRevocations only warns of changes before since, so that a dead node does not fail every deploy. It waits for nodes that are down
// only if since is zero.
func (w Waiter) awaitRevocations(ctx context.Context, since time.Time, names []string) error {
	api, deadline := meshapi.NewLasting(w.Daemon), time.Now().Add(w.Timeout)
	defer api.Close()
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(grace))
	defer cancel()
	recent := func(n report.LateNode) bool { return n.Age <= time.Since(since) }
	awaited := func(n report.LateNode) bool { return recent(n) && (n.Reason != "down" || since.IsZero()) }
	for first := true; ; first = false {
		var late []report.LateNode
		err := api.Get(ctx, report.RevocationsPath, url.Values{"name": names}, &late)
		if first && err != nil && !temporary(err) {
			return nil // an older daemon, or a proxy that passes only Docker's API
		}
		if (err != nil || slices.ContainsFunc(late, awaited)) && time.Now().Before(deadline) && ctx.Err() == nil {
			<-time.After(poll)
			continue
		}
		if err != nil {
			return fmt.Errorf("cannot tell whether it is in force: %w", err)
		}
		var lines []string
		for _, n := range late {
			if len(lines) < maxObstacles && (recent(n) || n.Reason != pending && len(n.Changes) > 0) {
				lines = append(lines, n.String())
			}
		}
		if slices.ContainsFunc(late, recent) {
			return fmt.Errorf("not in force everywhere: %s; %s", terminal.Printable(strings.Join(lines, "; ")), report.LateAdvice)
		}
		printLines(w.Err, "Warning: ", lines...)
		return nil
	}
}
