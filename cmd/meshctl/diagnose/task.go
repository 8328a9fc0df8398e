package diagnose

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"text/tabwriter"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/policy"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// Explain prints which nodes could run a task, and which connections were refused to it.
func Explain(ctx context.Context, w io.Writer, c meshapi.Client, task string) error {
	e, err := report.ExplainTask.For(url.PathEscape(task)).Do(ctx, c)
	if err != nil {
		return err
	}
	return printExplanation(w, e)
}

func printExplanation(w io.Writer, e report.Explanation) error {
	terminal.MakePrintable(&e)
	on := "on no node"
	for _, n := range e.Nodes {
		if n.NodeID == e.NodeID {
			on = "on " + n.Hostname
		}
	}
	_, err := fmt.Fprintf(w, "%s\n%s %s, desired state %s: %s\n", e.Name, e.Status.State, on, e.DesiredState, e.Status.Message)
	if err == nil && e.Status.Err != "" {
		_, err = fmt.Fprintf(w, "%s\n", e.Status.Err)
	}
	if refused := policy.Refusals(e.Refused); err == nil && refused != "" {
		_, err = fmt.Fprintln(w, refused)
	}
	if err != nil {
		return err
	}
	if len(e.Findings) > 0 {
		printFindings(w, "", e.Findings, true)
	}
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(t, "\nNODE\tSUITABLE\tREASON")
	for _, n := range e.Nodes {
		could := "yes"
		if len(n.Reasons) > 0 {
			could = "no"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", n.Hostname, could, strings.Join(n.Reasons, "; "))
	}
	return t.Flush()
}
