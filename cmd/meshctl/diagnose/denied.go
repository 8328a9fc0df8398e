package diagnose

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/report"
)

const deniedTable = "table {{.From}}\t{{.To}}\t{{.Port}}\t{{.Verdict}}\t{{.Reason}}\t{{.Count}}\t{{.Node}}\t{{.Ago}}"

// Denied prints the connections that network policy does not allow. With o.Follow, it prints a row again when its count rises.
func Denied(ctx context.Context, w, warnings io.Writer, c meshapi.Client, o FlowsOptions) error {
	header := formatter.SubHeaderContext{
		"From": "FROM", "To": "TO", "Port": "PORT", "Verdict": "VERDICT", "Reason": "REASON", "Count": "COUNT", "Node": "NODE",
		"Ago": "LAST", "First": "FIRST", "Last": "LAST",
	}
	var warned []string
	return followRows(ctx, w, o, deniedTable, header, func() (rows []followedRow, err error) {
		all, err := policyapi.Denials.Query(url.Values{"service": {o.Service}}).Do(ctx, c)
		for _, gap := range all.Gaps {
			if !slices.Contains(warned, gap) {
				fmt.Fprintln(warnings, "WARNING:", terminal.Printable(gap))
			}
		}
		warned = all.Gaps
		if !terminal.ExactFormat(o.Format) {
			terminal.MakePrintable(&all.Denials)
		}
		for _, d := range all.Denials {
			rows = append(rows, &deniedRow{Denial: d})
		}
		return rows, err
	})
}

type deniedRow struct {
	terminal.NoHeader
	report.Denial
}

func (r *deniedRow) id() string {
	return fmt.Sprintln(r.Node, r.From, r.To, r.Port, r.Verdict, r.Reason, r.Count)
}

// Ago returns the time since the last connection.
func (r *deniedRow) Ago() string { return units.HumanDuration(time.Since(r.Last)) + " ago" }
