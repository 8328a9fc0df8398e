package meshapi

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// IgnoreRulesFlag is the flag with which a user agrees to what CheckRules has found.
const (
	IgnoreRulesFlag  = "ignore-firewall-rules"
	IgnoreRulesUsage = "Go on although rules in DOCKER-USER will not apply as they do under Docker"
)

// RuleCheck finds the firewall rules that would change their effect if services moved from Docker to the cluster.
type RuleCheck struct {
	Services []swarm.ServiceSpec
	// Node is the ID of the only node on which they have run, or empty.
	Node string
	// Warnings, if it is set, gets the rules instead of the error.
	Warnings io.Writer
}

// CheckRules returns an error that names those rules.
func (c Client) CheckRules(ctx context.Context, check RuleCheck) error {
	publishes := func(s swarm.ServiceSpec) bool { return s.EndpointSpec != nil && len(s.EndpointSpec.Ports) > 0 }
	if len(check.Services) == 0 {
		return nil
	}
	var found strings.Builder
	all, err := report.CheckNodes.Do(ctx, c)
	if err != nil {
		fmt.Fprintln(&found, "  those of all nodes are unknown:", terminal.Printable(err.Error()))
	}
	for _, r := range all.Reports {
		if check.Node != "" && r.Node != check.Node {
			continue
		}
		if r.Error != "" {
			fmt.Fprintln(&found, terminal.Printable("  those of "+r.Hostname+" are unknown: "+r.Error))
		}
		before := found.Len()
		for _, s := range check.Services {
			if !publishes(s) {
				continue
			}
			for _, rule := range r.UserChains.Differing(s.Labels, s.EndpointSpec.Ports) {
				fmt.Fprintln(&found, terminal.Printable(fmt.Sprintf("  %s on %s: %s", s.Name, r.Hostname, rule)))
			}
		}
		if found.Len() > before {
			fmt.Fprintln(&found, "  ->", r.UserChains.Advice())
		}
		if rules := r.UserChains.DifferingForTasks(); len(rules) > 0 {
			for _, rule := range rules {
				fmt.Fprintln(&found, terminal.Printable(fmt.Sprintf("  the connections of tasks on %s: %s", r.Hostname, rule)))
			}
			fmt.Fprintln(&found, "  ->", report.AdviceForTasks(rules))
		}
	}
	const what = "these rules in DOCKER-USER will not apply as they do under Docker, which may open or close a port"
	switch {
	case found.Len() == 0:
	case check.Warnings != nil:
		fmt.Fprintf(check.Warnings, "Warning: %s:\n%s", what, &found)
	default:
		return fmt.Errorf("nothing was changed, because %s:\n%sChange them, or add --%s", what, &found, IgnoreRulesFlag)
	}
	return nil
}
