package addresses

import (
	"context"
	"fmt"
	"strings"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/report"
	candidates "github.com/meshd/meshd/orchestrator/floating"
)

// Findings asks the nodes about the floating addresses, which needs no leader. It leaves out those in the list of problems.
func Findings(ctx context.Context, c member.Control, listed func(addr string) bool) (out []report.Finding) {
	add := func(level report.Level, advice, format string, args ...any) {
		out = append(out, report.Finding{Check: "address", Level: level, Says: fmt.Sprintf(format, args...), Advice: advice})
	}
	for _, a := range current(ctx, c) {
		switch {
		case listed(a.Address.String()):
		case a.Problem != "":
			add(report.Problem, candidates.Summary(a).Advice(), "%s: %s", a.Address, a.Problem)
		case a.State == candidates.Active:
			add(report.OK, "", "%s is on %s; standby: %s", a.Address, a.Node, strings.Join(a.Standby, ", "))
		default:
			add(report.Unseen, "", "%s is in state %s", a.Address, a.State)
		}
	}
	return out
}
