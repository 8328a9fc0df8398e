// Package policy implements "meshctl policy", which lists and changes network policy. Other commands, such as deploys, use Waiter to wait
// until all nodes enforce a change.
package policy

import (
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
)

// ruleRow is a rule of a service or a container.
type ruleRow struct {
	terminal.NoHeader
	Name, Mode, Direction, Rule, Status, Notes string
}

// list prints the rules of the named stacks, services and containers, or of all.
func list(ctx context.Context, dockerCLI command.Cli, names []string, format string) error {
	p, err := policyapi.List.Query(url.Values{"name": names, "if-used": {"1"}}).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	var rows []formatter.SubContext
	for _, w := range p.Workloads {
		for direction, r := range rules(w) {
			row := &ruleRow{Name: w.Name, Mode: w.Mode, Direction: direction, Rule: r.Rule, Status: status(w), Notes: r.Problem}
			if r.Implied {
				row.Notes = "implied"
			}
			rows = append(rows, row)
		}
		for _, text := range w.Warnings {
			p.Warnings = append(p.Warnings, w.Name+": "+text)
		}
	}
	header := formatter.SubHeaderContext{"Name": "NAME", "Mode": "MODE", "Direction": "DIRECTION", "Rule": "RULE", "Status": "STATUS", "Notes": "NOTES"}
	if err := terminal.WriteRows(dockerCLI.Out(), format, "table {{.Name}}\t{{.Mode}}\t{{.Direction}}\t{{.Rule}}\t{{.Status}}\t{{.Notes}}", header, rows); err != nil {
		return err
	}
	if lines := summary(p); len(lines) > 0 && !terminal.ExactFormat(format) {
		fmt.Fprintln(dockerCLI.Out())
		printLines(dockerCLI.Out(), "", lines...)
	}
	printLines(dockerCLI.Err(), "Warning: ", p.Warnings...)
	return nil
}

// rules returns the rules of both sides with their directions.
func rules(w policyapi.WorkloadPolicy) iter.Seq2[string, policyapi.PolicyRule] {
	return func(yield func(string, policyapi.PolicyRule) bool) {
		for i, r := range slices.Concat(w.From, w.To) {
			direction := "from"
			if i >= len(w.From) {
				direction = "to"
			}
			if !yield(direction, r) {
				return
			}
		}
	}
}

func status(w policyapi.WorkloadPolicy) string {
	switch {
	case w.Acknowledged < w.Nodes:
		return fmt.Sprintf("%d/%d nodes", w.Acknowledged, w.Nodes)
	case w.Partial:
		return "partial"
	}
	return "in force"
}

// summary returns the lines below the table.
func summary(p policyapi.Policy) (lines []string) {
	for _, of := range slices.Sorted(maps.Keys(p.Defaults)) {
		lines = append(lines, "Default of "+of+": "+p.Defaults[of])
	}
	if len(p.Restricted) > 0 {
		lines = append(lines, "Restricted ranges: "+strings.Join(p.Restricted, ", "))
	}
	for _, text := range blockers(p) {
		lines = append(lines, "Not confirmed: "+text)
	}
	return lines
}

// blockers returns the reasons why the policy is not in force.
func blockers(p policyapi.Policy) (out []string) {
	for _, name := range p.Held {
		out = append(out, "the new version of "+name+" has not started, and the earlier rules apply")
	}
	for _, n := range p.Missing {
		state := "is " + n.Reason
		switch n.Reason {
		case pending:
			state = "has not acknowledged the rules yet"
		case "failing":
			state = "cannot apply the rules: " + n.Error
		case "unsupported":
			state = "has a kernel that cannot enforce the rules"
		}
		out = append(out, "node "+n.Hostname+" "+state)
	}
	return out
}

func printLines(w io.Writer, prefix string, lines ...string) {
	for _, line := range lines {
		fmt.Fprintln(w, prefix+terminal.Printable(line))
	}
}
