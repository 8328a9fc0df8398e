package policy

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// maxRefusals limits the connections in the report about a task.
const maxRefusals = 10

// RefusedTo returns the text of Refusals for a task, or "" if the daemon does not tell.
func RefusedTo(ctx context.Context, daemon meshapi.Dialer, task string) string {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	e, err := report.ExplainTask.For(url.PathEscape(task)).Do(ctx, meshapi.New(daemon))
	if err != nil {
		return ""
	}
	return Refusals(e.Refused)
}

// Refusals describes the connections that were refused to a task, the latest first. A line break precedes each line.
func Refusals(refused report.Denials) (text string) {
	var lines []string
	for _, d := range slices.Backward(refused.Denials) {
		line := "\n  " + terminal.Printable(fmt.Sprintf("%s -> %s, %s (%s)", d.From, d.To, d.Port, d.Reason))
		if slices.Contains(lines, line) { // from another node
			continue
		}
		if len(lines) == maxRefusals {
			lines = append(lines, "\n  \"meshctl net flows --denied\" shows more")
			break
		}
		lines = append(lines, line)
	}
	if len(lines) > 0 {
		text = "\nNetwork policy refused these connections while the task ran:" + strings.Join(lines, "") +
			"\n\"meshctl policy suggest STACK\" prints rules for them."
	}
	if len(refused.Gaps) > 0 {
		text += "\nNot all refusals by network policy are known: " + terminal.Printable(refused.Gaps[0])
	}
	return text
}
