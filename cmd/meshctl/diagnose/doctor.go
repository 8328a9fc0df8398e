// Package diagnose asks nodes what is wrong, and prints their responses. It does the work of "meshctl doctor", "problem", "net" and "task
// explain".
package diagnose

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
)

// DoctorOptions contains the flags of doctor.
type DoctorOptions struct {
	Format          string
	All, Everywhere bool
	// WithoutDaemon checks this machine if its own meshd does not respond. It returns JSON as meshd would.
	WithoutDaemon func(ctx context.Context, why error) ([]byte, error)
}

// Doctor prints the findings of the nodes, and returns an error if there is a problem.
func Doctor(ctx context.Context, dockerCLI command.Cli, o DoctorOptions) error {
	if o.Format != "pretty" && o.Format != "json" {
		return fmt.Errorf("invalid --format %q: use pretty or json", o.Format)
	}
	response, err := askDaemon(ctx, dockerCLI.Client(), o.Everywhere)
	if err != nil && strings.HasPrefix(dockerCLI.DockerEndpoint().Host, "unix://") {
		ctx, cancel := context.WithTimeout(ctx, pingTimeout)
		defer cancel()
		response, err = o.WithoutDaemon(ctx, err)
	}
	if err != nil {
		return err
	}
	var found report.Diagnosis
	if err := json.Unmarshal(response, &found); err != nil {
		return err
	}
	if o.Format == "json" {
		enc := json.NewEncoder(dockerCLI.Out())
		enc.SetIndent("", "  ")
		if err := enc.Encode(response); err != nil {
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

// ErrHangs means that meshd accepts connections, but does not respond.
var ErrHangs = errors.New("meshd hangs")

// examinationTimeout is well above the sum of the daemon's own deadlines.
const pingTimeout, examinationTimeout = 30 * time.Second, 5 * time.Minute

// askDaemon returns the findings of meshd as JSON, which has more fields than report.Diagnosis.
func askDaemon(ctx context.Context, api client.APIClient, everywhere bool) (json.RawMessage, error) {
	pinging, stop := context.WithTimeout(ctx, pingTimeout)
	defer stop()
	if _, err := api.Ping(pinging, client.PingOptions{}); err != nil && errors.Is(pinging.Err(), context.DeadlineExceeded) {
		return nil, fmt.Errorf("%w: it has not responded for %v", ErrHangs, pingTimeout)
	}
	query, timeout := url.Values{}, examinationTimeout
	if everywhere {
		query.Set("try-all", "1")
		timeout *= 4
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	response, err := endpoint.Decode[json.RawMessage](report.Diagnose.Query(query).Open(ctx, meshapi.New(api), nil))
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("%w: it responds, but has not finished its checks in %v", ErrHangs, timeout)
	}
	return response, err
}

func printReports(w io.Writer, found report.Diagnosis, all bool) {
	for _, r := range found.Reports {
		if r.Listed {
			r.Findings = []report.Finding{{Check: "node", Level: report.Skipped, Says: "not examined; the reason is below"}}
		} else if r.Error != "" {
			r.Findings = []report.Finding{{Check: "node", Level: report.Problem, Says: r.Error, Advice: "check that the machine and its meshd are running and can reach the control port of a manager"}}
		}
		printFindings(w, cmp.Or(r.Hostname, r.Node, "this machine"), r.Findings, all)
	}
	if len(found.Cluster) > 0 {
		printFindings(w, "cluster", found.Cluster, all)
	}
}

func printFindings(w io.Writer, of string, findings []report.Finding, all bool) {
	passed := 0
	fmt.Fprintln(w, terminal.Printable(of))
	for _, f := range findings {
		if f.Level == report.OK && f.Advice == "" && !all {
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
		fmt.Fprintf(w, "  %-8s %d other checks passed\n", report.OK, passed)
	}
}

// problems returns the number of problems. A missing report counts as one, unless it is listed.
func problems(found report.Diagnosis) (n int) {
	count := func(findings []report.Finding) {
		for _, f := range findings {
			if f.Level == report.Problem {
				n++
			}
		}
	}
	count(found.Cluster)
	for _, r := range found.Reports {
		count(r.Findings)
		if r.Error != "" && !r.Listed {
			n++
		}
	}
	return n
}
