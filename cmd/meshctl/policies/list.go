// Package policies lists and changes network policy, and waits until it is in force, for `meshctl policy` and for deploys.
package policies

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
	"github.com/meshd/meshd/meshd/report"
)

// ruleRow is a rule of a service or a container.
type ruleRow struct {
	terminal.NoHeader
	Name, Mode, Direction, Rule, Status, Notes string
}

// List prints the rules of the named stacks, services and containers, or of all.
func List(ctx context.Context, dockerCLI command.Cli, names []string, format string) error {
	var p report.Policy
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.PolicyPath, url.Values{"name": names, "if-used": {"1"}}, &p); err != nil {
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
func rules(w report.WorkloadPolicy) iter.Seq2[string, report.PolicyRule] {
	return func(yield func(string, report.PolicyRule) bool) {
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

func status(w report.WorkloadPolicy) string {
	switch {
	case w.Acknowledged < w.Nodes:
		return fmt.Sprintf("%d/%d nodes", w.Acknowledged, w.Nodes)
	case w.Partial:
		return "partial"
	}
	return "in force"
}

// summary returns the lines below the table.
func summary(p report.Policy) (lines []string) {
	for _, of := range slices.Sorted(maps.Keys(p.Defaults)) {
		lines = append(lines, "Default of "+of+": "+p.Defaults[of])
	}
	if len(p.Restricted) > 0 {
		lines = append(lines, "Restricted ranges: "+strings.Join(p.Restricted, ", "))
	}
	for _, text := range obstacles(p) {
		lines = append(lines, "Not confirmed: "+text)
	}
	return lines
}

// obstacles returns the reasons why the policy is not in force.
func obstacles(p report.Policy) (out []string) {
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
