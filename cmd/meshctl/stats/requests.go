package stats

import (
	"context"
	"fmt"
	"net/url"

	"github.com/docker/cli/cli/command/formatter"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/routing/measure"
)

type requestRow struct {
	terminal.NoHeader
	Service, From, Rate, Errors, Canceled, P50, P95, P99 string
}

// requests prints the table of requests. Below the usage, it leaves out an empty one.
func (p printer) requests(ctx context.Context) error {
	rows, err := p.requestRows(ctx)
	switch {
	case err != nil, len(rows) == 0 && !p.Requests:
		return err
	case len(rows) == 0:
		fmt.Fprintln(p.warnings, "No requests in the last minute. "+
			"TLS and HTTP/2 are only seen with the label mesh.protocol or mesh.http.host.")
	case !p.Requests:
		fmt.Fprintln(p.out)
	}
	const table = "table {{.Service}}\t{{.From}}\t{{.Rate}}\t{{.Errors}}\t{{.Canceled}}\t{{.P50}}\t{{.P95}}\t{{.P99}}"
	return terminal.WriteRows(p.out, p.Format, table, formatter.SubHeaderContext{
		"Service": "SERVICE", "From": "FROM", "Rate": "REQ/S", "Errors": "ERRORS", "Canceled": "CANCELED", "P50": "P50", "P95": "P95", "P99": "P99",
	}, rows)
}

func (p printer) requestRows(ctx context.Context) (rows []formatter.SubContext, _ error) {
	names, seen := p.Services, map[measure.Key]bool{} // two named services may call each other
	if len(names) == 0 {
		names = []string{""}
	}
	for _, name := range names {
		report, err := usage.GetRequests.Query(url.Values{"service": {name}}).Do(ctx, p.api)
		if err != nil {
			return nil, err
		}
		p.warn(report.Missing)
		for _, r := range report.Requests {
			if !seen[r.Key] {
				rows = append(rows, rowOf(r))
			}
			seen[r.Key] = true
		}
	}
	return rows, nil
}

func rowOf(r usage.Requests) *requestRow {
	row := &requestRow{
		Service: r.Service, From: r.Caller + r.Host + r.Path, Rate: fmt.Sprintf("%.2f", r.Rate),
		Errors: percent(r.Errors), Canceled: percent(r.Canceled), P50: latency(r.P50), P95: latency(r.P95), P99: latency(r.P99),
	}
	if r.Estimated {
		row.Canceled = none
	}
	return row
}

func latency(seconds float64) string {
	switch ms := 1000 * seconds; {
	case ms == 0:
		return none
	case ms < 10:
		return fmt.Sprintf("%.2gms", ms)
	default:
		return fmt.Sprintf("%.0fms", ms)
	}
}
