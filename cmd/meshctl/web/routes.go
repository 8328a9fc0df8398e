// Package web implements "meshctl http". It shows the routes of the HTTP proxy, renews their certificates, and imports certificates from
// Traefik's acme.json.
package web

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/web/webapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
)

const httpTable = "table {{.URL}}\t{{.Service}}\t{{.Rules}}\t{{.Tasks}}\t{{.Certificate}}\t{{.Expires}}\t{{.Problem}}"

// httpRow is a host and path, or a problem with the labels of a service.
type httpRow struct {
	terminal.NoHeader
	URL, Service, Rules, Tasks, Certificate, Expires, Problem string
}

// list prints the routes of the connected node.
func list(ctx context.Context, dockerCLI command.Cli, format string) error {
	s, err := webapi.Status.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	var rows []formatter.SubContext
	for _, row := range httpRows(s) {
		rows = append(rows, &row)
	}
	header := formatter.SubHeaderContext{"URL": "URL", "Service": "SERVICE", "Rules": "RULES", "Tasks": "TASKS", "Certificate": "CERTIFICATE", "Expires": "EXPIRES", "Problem": "PROBLEM"}
	return terminal.WriteRows(dockerCLI.Out(), format, httpTable, header, rows)
}

// trace prints what the requests for a URL get.
func trace(ctx context.Context, dockerCLI command.Cli, asked string) error {
	if !strings.Contains(asked, "://") {
		asked = "https://" + asked
	}
	s, err := webapi.Status.Query(url.Values{"url": {asked}}).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	if len(s.Routes) == 0 {
		return fmt.Errorf("no service has a host name and path for %s", terminal.Printable(asked))
	}
	for _, r := range s.Routes {
		fmt.Fprint(dockerCLI.Out(), terminal.PrintableLines(describeRoute(r)))
	}
	return nil
}

func httpRows(s routing.Status) []httpRow {
	var rows []httpRow
	for _, r := range s.Routes {
		row := httpRow{URL: r.Host + r.Path, Service: r.ServiceName, Tasks: strconv.Itoa(len(r.Tasks)), Certificate: string(r.Certificate), Expires: expiryDate(r)}
		problems := []string{r.Problem, r.ExpiryWarning(time.Now()), r.CertificateProblem}
		row.Problem = strings.Join(slices.DeleteFunc(problems, func(p string) bool { return p == "" }), "; ")
		if r.Sleeping {
			row.Tasks = report.Sleeping
		}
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
func expiryDate(r routing.Route) string {
	if r.Validity.NotAfter.IsZero() {
		return ""
	}
	return r.Validity.NotAfter.UTC().Format(time.DateOnly)
}

// describeRoute describes what the requests of a route get, one step in each line.
func describeRoute(r routing.Route) string {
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
		if r.Sleeping && !r.Answers {
			line("task", "sleeping: a request wakes the service")
		} else if len(r.Tasks) == 0 && !r.Answers {
			line("task", "none: clients get error 503")
		}
	}
	line("problem", r.Problem)
	return b.String()
}
