// Package diagnose asks nodes what is wrong and prints their answers, for `meshctl doctor`, `net` and `task explain`.
//
// This package is internal to meshd. Other modules should not import it.
package diagnose

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/doctor"
)

// DoctorOptions contains the flags of doctor.
type DoctorOptions struct {
	Format          string
	All, Everywhere bool
	// WithoutDaemon checks this machine if meshd does not answer.
	WithoutDaemon func(ctx context.Context, why error) doctor.Reports
}

// Doctor prints the findings of the nodes, and returns an error if there is a problem.
func Doctor(ctx context.Context, dockerCLI command.Cli, o DoctorOptions) error {
	if o.Format != "pretty" && o.Format != "json" {
		return fmt.Errorf("invalid --format %q: use pretty or json", o.Format)
	}
	var found doctor.Reports
	query := url.Values{}
	if o.Everywhere {
		query.Set("try-all", "1")
	}
	err := meshapi.New(dockerCLI.Client()).Get(ctx, "/mesh/doctor", query, &found)
	if err != nil {
		found = o.WithoutDaemon(ctx, err)
	}
	if o.Format == "json" {
		enc := json.NewEncoder(dockerCLI.Out())
		enc.SetIndent("", "  ")
		if err := enc.Encode(found); err != nil {
			return err
		}
	} else {
		printReports(dockerCLI.Out(), found, o.All)
	}
	switch n := problems(found); n {
	case 0:
		return nil
	case 1:
		return cli.StatusError{StatusCode: 1, Status: "1 problem"}
	default:
		return cli.StatusError{StatusCode: 1, Status: fmt.Sprintf("%d problems", n)}
	}
}

func printReports(w io.Writer, found doctor.Reports, all bool) {
	for _, r := range found.Reports {
		if r.Error != "" {
			r.Findings = []doctor.Finding{{Check: "node", Level: doctor.Problem, Says: r.Error, Advice: "check that the machine and its meshd are running and can reach the control port of a manager"}}
		}
		printFindings(w, r.Name(), r.Findings, all)
	}
	if len(found.Cluster) > 0 {
		printFindings(w, "cluster", found.Cluster, all)
	}
}

func printFindings(w io.Writer, of string, findings []doctor.Finding, all bool) {
	passed := 0
	fmt.Fprintln(w, terminal.Printable(of))
	for _, f := range findings {
		if f.Level == doctor.OK && f.Advice == "" && !all {
			passed++
			continue
		}
		f.Says = strings.ReplaceAll(f.Says, "\n", "; ")
		terminal.MakePrintable(&f)
		fmt.Fprintf(w, "  %-8s %-14s %s\n", f.Level, f.Check, f.Says)
		if f.Advice != "" {
			fmt.Fprintf(w, "  %-8s %-14s -> %s\n", "", "", f.Advice)
		}
	}
	if passed > 0 {
		fmt.Fprintf(w, "  %-8s %d other checks passed\n", doctor.OK, passed)
	}
}

// problems returns the number of problems. A missing report counts as one.
func problems(found doctor.Reports) (n int) {
	count := func(findings []doctor.Finding) {
		for _, f := range findings {
			if f.Level == doctor.Problem {
				n++
			}
		}
	}
	count(found.Cluster)
	for _, r := range found.Reports {
		count(r.Findings)
		if r.Error != "" {
			n++
		}
	}
	return n
}
