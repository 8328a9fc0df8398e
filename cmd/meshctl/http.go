package main

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/web"
)

// httpCommand returns the commands for services that are reached by host name.
func httpCommand(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "http", Short: "Show which services are reached by host name, and manage their certificates", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(httpList(dockerCLI), httpTrace(dockerCLI), httpRoot(dockerCLI), httpRotateRoot(dockerCLI), httpRenew(dockerCLI), httpImport(dockerCLI))
	return root
}

const httpTable = "table {{.URL}}\t{{.Service}}\t{{.Rules}}\t{{.Tasks}}\t{{.Certificate}}\t{{.Expires}}\t{{.Problem}}"

// httpRow is a host and path, or a problem with the labels of a service.
type httpRow struct {
	noHeader
	URL, Service, Rules, Tasks, Certificate, Expires, Problem string
}

func httpList(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "ls [OPTIONS]", Aliases: []string{"list"}, Args: cli.NoArgs,
		Short: "List the host names that this node serves, and what is wrong with them",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var s web.Status
			if err := newMeshClient(dockerCLI.Client()).get(cmd.Context(), "/mesh/http", nil, &s); err != nil {
				return err
			}
			var rows []formatter.SubContext
			for _, row := range httpRows(s) {
				rows = append(rows, &row)
			}
			header := formatter.SubHeaderContext{"URL": "URL", "Service": "SERVICE", "Rules": "RULES", "Tasks": "TASKS", "Certificate": "CERTIFICATE", "Expires": "EXPIRES", "Problem": "PROBLEM"}
			return writeRows(dockerCLI.Out(), format, httpTable, header, rows)
		},
	}
	cmd.Flags().StringVar(&format, "format", "table", formatUsage)
	return cmd
}

func httpRows(s web.Status) []httpRow {
	var rows []httpRow
	for _, r := range s.Routes {
		row := httpRow{URL: r.Host + r.Path, Service: r.ServiceName, Tasks: strconv.Itoa(len(r.Tasks)), Certificate: string(r.Certificate), Expires: expiryDate(r)}
		problems := []string{r.Problem, r.ExpiryWarning(time.Now()), r.CertificateProblem}
		row.Problem = strings.Join(slices.DeleteFunc(problems, func(p string) bool { return p == "" }), "; ")
		var rules []string
		for _, step := range r.Steps {
			rules = append(rules, step.Name)
		}
		if row.Rules = strings.Join(slices.Compact(rules), ","); r.Answers {
			row.Tasks = ""
		}
		if r.Redirect != "" {
			row.Service, row.Tasks = "-> "+r.Redirect, ""
		}
		rows = append(rows, row)
	}
	for _, p := range s.Problems {
		rows = append(rows, httpRow{Service: p.Name, Problem: p.Text})
	}
	for _, l := range s.Listeners {
		if l.Problem != "" {
			rows = append(rows, httpRow{URL: l.Address, Problem: l.Problem})
		}
	}
	return rows
}

// expiryDate returns the day on which a route's certificate expires, in UTC, or "" if there is none.
func expiryDate(r web.Route) string {
	if r.Validity.NotAfter.IsZero() {
		return ""
	}
	return r.Validity.NotAfter.UTC().Format(time.DateOnly)
}

func httpTrace(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "trace URL", Args: cli.ExactArgs(1),
		Short: "Show which service, tasks and certificate the requests for a URL get on this node",
		RunE: func(cmd *cobra.Command, args []string) error {
			asked := args[0]
			if !strings.Contains(asked, "://") {
				asked = "https://" + asked
			}
			var s web.Status
			if err := newMeshClient(dockerCLI.Client()).get(cmd.Context(), "/mesh/http", url.Values{"url": {asked}}, &s); err != nil {
				return err
			}
			if len(s.Routes) == 0 {
				return fmt.Errorf("no service has a host name and path for %s", printable(asked))
			}
			for _, r := range s.Routes {
				fmt.Fprint(dockerCLI.Out(), printableLines(describeRoute(r)))
			}
			return nil
		},
	}
}

func httpRoot(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "root", Args: cli.NoArgs,
		Short: "Print the certificate of the swarm's own authority, for clients that have to trust it",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var s web.Status
			if err := newMeshClient(dockerCLI.Client()).get(cmd.Context(), "/mesh/http", nil, &s); err != nil {
				return err
			}
			if s.Root == "" {
				return errors.New("the swarm issues no certificates itself: \"meshctl swarm update --acme internal\" changes that")
			}
			_, err := fmt.Fprint(dockerCLI.Out(), printableLines(s.Root)) // each node can replace it
			return err
		},
	}
}

// describeRoute describes what the requests of a route get, one step in each line.
func describeRoute(r web.Route) string {
	var b strings.Builder
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, "%-13s%s\n", name, value)
		}
	}
	line("route", r.Host+r.Path)
	line("redirect", r.Redirect)
	line("certificate", strings.TrimSpace(string(r.Certificate)+" "+r.CertificateProblem))
	line("expires", expiryDate(r))
	if r.Redirect == "" {
		line("service", r.ServiceName)
		for _, step := range r.Steps {
			line(step.Name, step.Text)
		}
		if r.Weight > 0 {
			line("weight", strconv.Itoa(r.Weight))
		}
		for _, t := range r.Tasks {
			health := ""
			if !t.Healthy {
				health = ", fails its health check"
			}
			line("task", fmt.Sprintf("%s by %s, %d requests at work%s", t.Name, t.Address, t.Requests, health))
		}
		if len(r.Tasks) == 0 && !r.Answers {
			line("task", "none: clients get error 503")
		}
	}
	line("problem", r.Problem)
	return b.String()
}
