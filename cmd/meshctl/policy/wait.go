package policy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
)

const (
	// DefaultTimeout is how long commands wait for the nodes.
	DefaultTimeout = 30 * time.Second
	// poll is the shortest pause between two requests.
	poll = 100 * time.Millisecond
	// grace is how long the last request may take beyond the timeout.
	grace = 15 * time.Second
	// maxBlockers limits the nodes in one message.
	maxBlockers = 10
	// pending is the reason of a missing node that is expected to follow soon.
	pending = "pending"
)

// Waiter waits until network policy is in force, and prints the result.
type Waiter struct {
	Daemon meshapi.Dialer
	// Timeout limits the wait. If it is zero, the Waiter asks once.
	Timeout  time.Duration
	Out, Err io.Writer
	// Patient starts the Timeout again whenever a rolling update closes a host port on another node.
	Patient bool
}

// setDefault sets the default of a stack or a network, and waits for its members.
func (w Waiter) setDefault(ctx context.Context, kind, name, mode string) error {
	set := policyapi.SetStackDefault
	if kind == "network" {
		set = policyapi.SetNetworkDefault
	}
	if _, err := set.For(mode).Query(url.Values{"name": {name}}).Do(ctx, meshapi.New(w.Daemon)); err != nil {
		return err
	}
	p, err := w.follow(ctx, url.Values{"name": {kind + "/" + name}}, inForce)
	switch {
	case errdefs.IsNotFound(err):
		printLines(w.Out, "", fmt.Sprintf("The %s %s has no default and no services.", kind, name))
		return nil
	case err == nil && len(p.Workloads) == 0 && mode != "allow":
		printLines(w.Out, "", fmt.Sprintf("The default is stored. The %s %s has no services yet.", kind, name))
		return nil
	}
	for _, m := range p.Workloads {
		p.Warnings = append(p.Warnings, m.Warnings...)
	}
	return stored(w.conclude(p, err))
}

// restrict changes the restricted ranges, and waits for all nodes with containers.
func (w Waiter) restrict(ctx context.Context, r policyapi.Restriction) error {
	if _, err := policyapi.Restrict.Call(ctx, meshapi.New(w.Daemon), r); err != nil {
		return err
	}
	p, err := w.follow(ctx, nil, func(p policyapi.Policy) bool { return len(p.Missing) == 0 })
	if len(r.Add) > 0 {
		p.Warnings = append(p.Warnings, `rules for DNS names and wider ranges do not open these addresses; "meshctl net flows --denied" shows who is refused`)
	}
	p.Held = nil // the ranges apply to all versions
	for i := range p.Workloads {
		p.Workloads[i].From, p.Workloads[i].To = nil, nil // their problems are another matter
	}
	return stored(w.conclude(p, err))
}

// wait waits for the named stacks, services and containers, or for all and the restricted ranges.
func (w Waiter) wait(ctx context.Context, names ...string) error {
	began := time.Now()
	p, err := w.follow(ctx, url.Values{"name": names}, inForce)
	var late error
	if err == nil || errdefs.IsNotFound(err) { // nodes may still serve what is removed
		w.Timeout = max(0, w.Timeout-time.Since(began))
		if late = w.awaitRevocations(ctx, time.Time{}, names); late != nil && inForce(p) {
			return late
		}
	}
	if err := errors.Join(late, w.conclude(p, err)); err != nil {
		return err
	}
	printLines(w.Err, "", "No node is known to lack a change of ports or routes.")
	return nil
}

// AfterDeploy waits for services that have converged, if they have or had a policy. labelled says that their labels show that.
// A missing node is an error only if rules have changed, so that it does not fail every deploy.
func (w Waiter) AfterDeploy(ctx context.Context, ids []string, labelled bool) error {
	query := url.Values{"name": ids, "if-used": {"1"}}
	if !labelled {
		once := Waiter{Daemon: w.Daemon}
		if p, _ := once.follow(ctx, query, inForce); len(p.Workloads) == 0 && !p.Changed { // also after an error
			return nil
		}
	}
	p, err := w.follow(ctx, query, func(p policyapi.Policy) bool {
		return inForce(p) || !p.Changed && !slices.ContainsFunc(p.Missing, func(n policyapi.MissingNode) bool { return n.Reason == pending })
	})
	result := w.conclude(p, err)
	if result != nil && !p.Changed && !temporary(err) { // a proxy may pass only Docker's API
		fmt.Fprintln(w.Err, "Warning:", result)
		return nil
	}
	return stored(result)
}

func inForce(p policyapi.Policy) bool { return len(p.Missing)+len(p.Held) == 0 }

// temporary reports whether an error may end by itself, as after an election or a restart of meshd.
func temporary(err error) bool {
	return errdefs.IsUnavailable(err) || errors.As(err, new(*url.Error)) || errors.Is(err, io.ErrUnexpectedEOF)
}

// follow polls until the policy is done or the time is up. A node that has once caught up is not missing again for a later change,
// since a busy cluster always has one on its way.
func (w Waiter) follow(ctx context.Context, query url.Values, done func(policyapi.Policy) bool) (last policyapi.Policy, _ error) {
	api, deadline := meshapi.NewLasting(w.Daemon), time.Now().Add(w.Timeout)
	defer api.Close()
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(grace))
	defer cancel()
	for {
		began := time.Now()
		p, err := policyapi.List.Query(query).Do(ctx, api)
		if err == nil {
			if len(last.Missing) > 0 && len(last.Held) == 0 {
				p.Missing = slices.DeleteFunc(p.Missing, func(n policyapi.MissingNode) bool {
					return n.Reason == pending && !slices.ContainsFunc(last.Missing, func(m policyapi.MissingNode) bool { return m.ID == n.ID })
				})
			}
			last = p
		}
		if err == nil && done(p) || err != nil && !temporary(err) || !time.Now().Before(deadline) {
			return last, err
		}
		if !tick.Sleep(ctx, min(max(poll, 2*time.Since(began)), time.Until(deadline))) { // a large cluster must not keep the manager busy
			return last, err
		}
	}
}

// conclude prints the warnings, and returns an error unless the policy is in force.
func (w Waiter) conclude(p policyapi.Policy, err error) error {
	if err != nil {
		return fmt.Errorf("cannot tell whether network policy is in force: %w", err)
	}
	printLines(w.Err, "Warning: ", p.Warnings...)
	for _, m := range p.Workloads {
		for direction, r := range rules(m) {
			if r.Problem != "" {
				printLines(w.Err, "Warning: ", fmt.Sprintf("the rule of %s %s %s allows nothing: %s", m.Name, direction, r.Rule, r.Problem))
			}
		}
	}
	all := blockers(p)
	if len(all) == 0 {
		printLines(w.Out, "", confirmation(p))
		return nil
	}
	if more := len(all) - maxBlockers; more > 0 {
		all = append(all[:maxBlockers], fmt.Sprintf(`"meshctl policy ls" shows %d more`, more))
	}
	return errors.New("network policy is not confirmed: " + terminal.Printable(strings.Join(all, "; ")))
}

// confirmation describes a policy that all nodes have acknowledged.
func confirmation(p policyapi.Policy) string {
	has := func(mode string) bool {
		return slices.ContainsFunc(p.Workloads, func(w policyapi.WorkloadPolicy) bool { return w.Mode == mode })
	}
	switch {
	case has(policyapi.PolicyAudited) && (has(policyapi.PolicyEnforced) || len(p.Restricted) > 0):
		return "Network policy is in force, with some services in audit mode."
	case has(policyapi.PolicyEnforced) || len(p.Restricted) > 0:
		return "Network policy is in force."
	case has(policyapi.PolicyAudited):
		return "Network policy is in force, in audit mode."
	}
	return "No network policy applies."
}

// stored adds to an error that the change is not undone.
func stored(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the change is stored, but %w", err)
}
