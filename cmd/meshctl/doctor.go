package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/setup"
	"github.com/meshd/meshd/meshd/sockets"
)

// engineSocket is the default socket of the local engine. It is used if meshd does not answer.
const engineSocket = "/var/run/docker.sock"

func doctorCommand(dockerCLI command.Cli) *cobra.Command {
	var format string
	var all, everywhere bool
	cmd := &cobra.Command{
		Use:   "doctor [OPTIONS]",
		Short: "Check this machine and the cluster, and suggest a solution for each problem",
		Long: "Check this machine and the cluster, and suggest a solution for each problem.\n\n" +
			"On a manager, all nodes run the checks. They also test the connections between each other: control, gossip, and the\n" +
			"tunnel and WireGuard with small and full-size packets. Nodes of a swarm start a container for a few seconds. It resolves\n" +
			"names, connects to a machine outside, and accepts connections through a published port. A worker, and a machine without\n" +
			"a swarm or meshd, only checks itself. The exit status is 1 if there is a problem.",
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runDoctor(cmd.Context(), dockerCLI, format, all, everywhere)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&format, "format", "pretty", `"pretty" or "json"`)
	cmd.Flags().BoolVarP(&all, "all", "a", false, "Also show passed checks")
	cmd.Flags().BoolVar(&everywhere, "try-all", false, "Start a container on every node, not only on some of a large cluster")
	return cmd
}

func runDoctor(ctx context.Context, dockerCLI command.Cli, format string, all, everywhere bool) error {
	if format != "pretty" && format != "json" {
		return fmt.Errorf("invalid --format %q: use pretty or json", format)
	}
	var found doctor.Reports
	query := url.Values{}
	if everywhere {
		query.Set("try-all", "1")
	}
	err := newMeshClient(dockerCLI.Client()).get(ctx, "/mesh/doctor", query, &found)
	if err != nil {
		found = examineLocally(ctx, err)
	}
	if format == "json" {
		enc := json.NewEncoder(dockerCLI.Out())
		enc.SetIndent("", "  ")
		if err := enc.Encode(found); err != nil {
			return err
		}
	} else {
		printReports(dockerCLI.Out(), found, all)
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

// examineLocally runs the checks that do not need meshd.
func examineLocally(ctx context.Context, why error) doctor.Reports {
	name, _ := os.Hostname()
	meshd := doctor.Finding{Check: "meshd", Level: doctor.Problem, Says: why.Error(), Advice: "start it: systemctl start meshd; its log: journalctl -u meshd"}
	if _, reason, failed := strings.Cut(why.Error(), sockets.Failed); failed {
		meshd.Says, meshd.Advice = "it has failed: "+reason, "remove the cause; systemd keeps starting meshd, with the flags in /etc/default/meshd"
	}
	if errors.Is(why, fs.ErrPermission) {
		meshd.Level, meshd.Advice = doctor.Unseen, "run it as root on this machine: the socket is root's"
	}
	findings := []doctor.Finding{meshd}
	flags, _ := setup.ReadFlags() // the defaults are a good guess
	findings = append(findings, doctor.Machine(ctx, doctor.Config{Engine: engineSocket, BesideSwarm: flags.BesideSwarm(), Ports: flags.Ports(), Free: true})...)
	return doctor.Reports{Reports: []doctor.Report{{Hostname: name, Time: time.Now(), Findings: findings}}}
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
	fmt.Fprintln(w, printable(of))
	for _, f := range findings {
		if f.Level == doctor.OK && f.Advice == "" && !all {
			passed++
			continue
		}
		f.Says = strings.ReplaceAll(f.Says, "\n", "; ")
		makePrintable(&f)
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
