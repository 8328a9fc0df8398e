package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
)

// checkBackups lets the leader read all backups of a volume, or of all volumes if name is empty. It prints the results as they come, and
// tolerates errors for a minute, in which managers can elect a new leader.
func checkBackups(ctx context.Context, dockerCLI command.Cli, name string) error {
	mesh, request := meshapi.New(dockerCLI.Client()), backupsapi.CheckAll
	if name != "" {
		request = backupsapi.Check.For(strings.TrimSuffix(name, "/"))
	}
	paths, err := request.Do(ctx, mesh)
	if err != nil {
		return err
	}
	c := pendingChecks{paths: paths}
	for answered := time.Now(); len(c.paths) > 0; {
		if !tick.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
		if t, err := backupsapi.ShowTarget.Do(ctx, mesh); err == nil {
			answered = time.Now()
			c.printEnded(dockerCLI.Out(), t.Repositories)
		} else if time.Since(answered) > time.Minute {
			return fmt.Errorf(`the result is unknown, see "meshctl volume target show": %w`, err)
		}
	}
	if c.failed {
		return errors.New("the check has failed")
	}
	return nil
}

// pendingChecks has the repositories whose results are not printed yet.
type pendingChecks struct {
	paths  []string
	failed bool
}

func (c *pendingChecks) printEnded(w io.Writer, all []backupsapi.Repository) {
	byPath := map[string]backupsapi.Repository{}
	for _, r := range all {
		byPath[r.Path] = r
	}
	c.paths = slices.DeleteFunc(c.paths, func(path string) bool {
		result := "all backups are intact"
		switch r := byPath[path]; {
		case r.Checking:
			return false
		case r.CheckError != "":
			result, c.failed = r.CheckError, true
		case r.Newest.IsZero() || r.Checked.IsZero():
			result, c.failed = "the backups are gone", true
		}
		fmt.Fprintln(w, terminal.Printable(path+": "+result))
		return true
	})
}

// forgetBackups removes backups of a volume after a confirmation.
func forgetBackups(ctx context.Context, dockerCLI command.Cli, name string, which backupsapi.ForgetBackups, yes bool) error {
	mesh, e := meshapi.New(dockerCLI.Client()), backupsapi.Forget.For(name)
	which.DryRun = true
	chosen, err := e.Call(ctx, mesh, which)
	if err != nil {
		return err
	}
	if len(chosen) == 0 {
		fmt.Fprintln(dockerCLI.Out(), "No backup matches")
		return nil
	}
	fmt.Fprintln(dockerCLI.Out(), "These backups will be removed for good:")
	var seen backupsapi.ForgetBackups
	for _, b := range chosen {
		line := fmt.Sprintf("  %.8s  %s  %s", b.ID, b.Time.Local().Format(time.RFC3339), b.Repository)
		if b.Foreign {
			line += "  (from another swarm, or from before a restore)"
		}
		fmt.Fprintln(dockerCLI.Out(), terminal.Printable(line))
		seen.IDs = append(seen.IDs, b.ID)
	}
	if !yes {
		if err := terminal.Confirm(dockerCLI); err != nil {
			return err
		}
	}
	_, err = e.Call(ctx, mesh, seen)
	return err
}

// acceptChange lets the backups of a volume expire that are held back, after a confirmation.
func acceptChange(ctx context.Context, dockerCLI command.Cli, name string, what backupsapi.AcceptChange, yes bool) error {
	mesh, e := meshapi.New(dockerCLI.Client()), backupsapi.Accept.For(name)
	what.DryRun = true
	changes, err := e.Call(ctx, mesh, what)
	if err != nil {
		return err
	}
	fmt.Fprintln(dockerCLI.Out(), "Older backups can expire for good, because you accept that:")
	for _, change := range changes {
		fmt.Fprintln(dockerCLI.Out(), " ", terminal.Printable(change))
	}
	if !yes {
		if err := terminal.Confirm(dockerCLI); err != nil {
			return err
		}
	}
	what.DryRun = false
	_, err = e.Call(ctx, mesh, what)
	return err
}
