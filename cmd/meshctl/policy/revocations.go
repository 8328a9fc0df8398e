package policy

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
)

// AfterChange waits until all nodes refuse what was taken away from the objects of a command.
func (w Waiter) AfterChange(ctx context.Context, began time.Time, names []string) error {
	return stored(w.awaitRevocations(ctx, began, names))
}

// awaitRevocations fails for a node that is down only if it lacks a known change of the named objects. That may be an earlier one, so
// that a second try does not pass. If the manager cannot know what the node lacks, it warns. It waits for such nodes only if since is zero.
func (w Waiter) awaitRevocations(ctx context.Context, since time.Time, names []string) error {
	api, deadline := meshapi.NewLasting(w.Daemon), time.Now().Add(w.Timeout)
	defer api.Close()
	recent := func(n policyapi.LateNode) bool { return n.Age <= time.Since(since) }
	awaited := func(n policyapi.LateNode) bool { return n.Reason != "down" || since.IsZero() }
	for first, before := true, 0; ; first = false {
		request, cancel := context.WithDeadline(ctx, deadline.Add(grace))
		late, err := policyapi.Revocations.Query(url.Values{"name": names}).Do(request, api)
		cancel()
		if first && (errdefs.IsNotImplemented(err) || errdefs.IsPermissionDenied(err)) {
			return nil // a proxy may pass only Docker's API
		}
		late = slices.DeleteFunc(late, func(n policyapi.LateNode) bool { return len(n.Changes) == 0 && !recent(n) && n.Reason != "down" })
		if w.Patient && len(late) < before &&
			slices.ContainsFunc(late, func(n policyapi.LateNode) bool { return n.Reason == policyapi.LateUpdating }) {
			deadline = time.Now().Add(w.Timeout)
		}
		before = len(late)
		if (temporary(err) || slices.ContainsFunc(late, awaited)) && time.Now().Before(deadline) && ctx.Err() == nil {
			<-time.After(poll)
			continue
		}
		if err != nil {
			return fmt.Errorf("cannot tell whether it is in force: %w", err)
		}
		return w.concludeLate(late, func(n policyapi.LateNode) bool {
			return awaited(n) || n.Reason == "down" && len(n.Changes) > 0
		})
	}
}

// concludeLate returns an error for the nodes that fail the command, and warns of the others.
func (w Waiter) concludeLate(late []policyapi.LateNode, fails func(policyapi.LateNode) bool) error {
	var lines, advice []string
	for i, n := range late {
		if fails(n) && len(lines) < maxBlockers {
			lines, advice = append(lines, n.String()), append(advice, n.Advice())
		} else if i < maxBlockers {
			printLines(w.Err, "Warning: ", n.String()+"; "+n.Advice())
		}
	}
	if lines == nil {
		return nil
	}
	slices.Sort(advice)
	return fmt.Errorf("not in force everywhere: %s", terminal.Printable(strings.Join(append(lines, slices.Compact(advice)...), "; ")))
}
