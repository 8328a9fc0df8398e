package stacks

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/report"
)

// row is a line of "stack history".
type row struct {
	terminal.NoHeader
	Number                              uint64
	Time, Author, Changed, Result, Note string
	Images                              map[string]string
}

// checkSegment returns an error if the name of a stack would change the route of a request.
func checkSegment(stack string) error {
	if strings.Trim(stack, ". ") == "" || strings.Contains(stack, "/") {
		return fmt.Errorf("invalid stack name: %q", stack)
	}
	return nil
}

// History prints the deploys of a stack, oldest first.
func History(ctx context.Context, dockerCLI command.Cli, stack, format string) error {
	if err := checkSegment(stack); err != nil {
		return err
	}
	all, err := report.ListDeploys.For(stack).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	var rows []formatter.SubContext
	for _, d := range all {
		for i, name := range d.Changed {
			d.Changed[i] = strings.TrimPrefix(name, stack+"_")
		}
		r := &row{Number: d.Number, Time: d.Time.Local().Format(time.DateTime), Author: d.Author, Changed: phrase.Some(d.Changed, 5), Note: note(d), Images: d.Images}
		if r.Result = d.Result; terminal.ExactFormat(format) {
			r.Time, r.Changed = d.Time.Format(time.RFC3339), strings.Join(d.Changed, ", ")
		}
		rows = append(rows, r)
	}
	header := formatter.SubHeaderContext{"Number": "DEPLOY", "Time": "TIME", "Author": "AUTHOR", "Changed": "CHANGED", "Note": "NOTE", "Images": "IMAGES"}
	header["Result"] = "RESULT"
	const columns = "table {{.Number}}\t{{.Time}}\t{{.Author}}\t{{.Changed}}\t{{.Result}}\t{{.Note}}"
	return terminal.WriteRows(dockerCLI.Out(), format, columns, header, rows)
}

func note(d report.Deploy) string {
	var notes []string
	if d.Restores != 0 {
		notes = append(notes, fmt.Sprint("rollback to ", d.Restores))
	}
	switch {
	case d.Open:
		notes = append(notes, "being sent")
	case d.Incomplete:
		notes = append(notes, "broke off")
	case d.Unfinished, d.Why != "":
		notes = append(notes, strings.TrimSuffix("not rolled out: "+d.Why, ": "))
	case d.Author == "":
		notes = append(notes, "found running")
	}
	if len(d.ChangedBefore) > 0 {
		notes = append(notes, "after changes of "+phrase.Some(d.ChangedBefore, 3))
	}
	if len(d.ChangedSince) > 0 {
		notes = append(notes, "changed since: "+phrase.Some(d.ChangedSince, 3))
	}
	return strings.Join(notes, ", ")
}

// Rollback returns a stack to an earlier deploy, prints what changes, and returns the services to wait for.
func Rollback(ctx context.Context, dockerCLI command.Cli, stack string, req report.RollbackRequest) (changes []rollout.Change, _ error) {
	if err := checkSegment(stack); err != nil {
		return nil, err
	}
	result, err := report.RollBackStack.For(stack).Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return nil, unknownOutcome(err)
	}
	fmt.Fprintf(dockerCLI.Out(), "Rollback of %s to deploy %d:\n", terminal.Printable(stack), result.Number)
	if req.DryRun {
		return nil, ShowDryRun(dockerCLI, result.Plan)
	}
	printPlan(dockerCLI, result.Plan)
	for _, s := range result.Services {
		back := s.UpdateStatus != nil && strings.HasPrefix(string(s.UpdateStatus.State), "rollback")
		changes = append(changes, rollout.Change{ID: s.ID, Name: s.Spec.Name, Rollback: back, Stored: &s})
	}
	return changes, nil
}
