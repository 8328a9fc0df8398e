package diagnose

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// Problems prints the list of problems, or the part that affects a stack.
func Problems(ctx context.Context, w io.Writer, api meshapi.Client, stack, format string) error {
	all, err := report.ListProblems.Query(url.Values{"stack": {stack}}).Do(ctx, api)
	if err != nil {
		return err
	}
	if terminal.ExactFormat(format) {
		var rows []formatter.SubContext
		for _, p := range all {
			rows = append(rows, &struct {
				terminal.NoHeader
				report.OpenProblem
			}{OpenProblem: p})
		}
		header := formatter.SubHeaderContext{}
		for name := range strings.FieldsSeq("ID Severity Check Reason Since Cause Summary Advice") {
			header[name] = strings.ToUpper(name)
		}
		return terminal.WriteRows(w, format, "", header, rows)
	}
	if len(all) == 0 {
		fmt.Fprintln(w, "No problems.")
	}
	terminal.MakePrintable(&all)
	for _, p := range all {
		fmt.Fprintf(w, "%s  %s  %s", p.ID, p.Severity, p.Reason)
		if !p.Since.IsZero() {
			fmt.Fprintf(w, "  for %s", strings.ToLower(units.HumanDuration(time.Since(p.Since))))
		}
		if !p.SilencedUntil.IsZero() {
			fmt.Fprintf(w, "  silenced by %s until %s", p.SilencedBy, p.SilencedUntil.Local().Format(time.DateTime))
		}
		fmt.Fprintf(w, "\n  %s\n", p.Summary)
		if p.Output != "" {
			fmt.Fprintf(w, "  output: %s\n", p.Output)
		}
		if p.Advice != "" {
			fmt.Fprintf(w, "  -> %s\n", p.Advice)
		}
	}
	return nil
}

// Silence silences a problem for a duration.
func Silence(ctx context.Context, w io.Writer, api meshapi.Client, id, duration string) error {
	if err := checkProblemID(id); err != nil {
		return err
	}
	s, err := report.SilenceProblem.For(id).Call(ctx, api, report.SilenceRequest{For: duration})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s is silenced until %s.\n", terminal.Printable(s.ID), s.Until.Local().Format(time.DateTime))
	return err
}

// Unsilence ends the silence of a problem.
func Unsilence(ctx context.Context, w io.Writer, api meshapi.Client, id string) error {
	if err := checkProblemID(id); err != nil {
		return err
	}
	if _, err := report.UnsilenceProblem.For(id).Do(ctx, api); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s is no longer silenced.\n", id)
	return err
}

func checkProblemID(id string) error {
	// A short name such as "db" could be the beginning of the ID of another problem.
	if len(id) < 4 || strings.Trim(id, "0123456789abcdef") != "" {
		return fmt.Errorf(`%q is not the ID of a problem, or its first four characters: "meshctl problem ls" shows the IDs`, id)
	}
	return nil
}
