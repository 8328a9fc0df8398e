package volumes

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
	"github.com/meshd/meshd/meshd/report"
)

// Check lets the leader read all backups of a volume, or of all volumes if name is empty. It prints the results as they come, and
// tolerates errors for a minute, in which managers can elect a new leader.
func Check(ctx context.Context, dockerCLI command.Cli, name string) error {
	mesh := meshapi.New(dockerCLI.Client())
	var c pendingChecks
	if err := mesh.Post(ctx, strings.TrimSuffix(report.BackupTargetPath+"/check/"+name, "/"), nil, &c.paths); err != nil {
		return err
	}
	for answered := time.Now(); len(c.paths) > 0; {
		if !tick.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
		var t report.BackupTarget
		if err := mesh.Get(ctx, report.BackupTargetPath, nil, &t); err == nil {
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

func (c *pendingChecks) printEnded(w io.Writer, all []report.Repository) {
	byPath := map[string]report.Repository{}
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

// Forget removes backups of a volume after a confirmation.
func Forget(ctx context.Context, dockerCLI command.Cli, name string, which report.ForgetBackups, yes bool) error {
	mesh, path := meshapi.New(dockerCLI.Client()), report.BackupTargetPath+"/forget/"+name
	var chosen []report.ForgottenBackup
	which.DryRun = true
	if err := mesh.Post(ctx, path, which, &chosen); err != nil {
		return err
	}
	if len(chosen) == 0 {
		fmt.Fprintln(dockerCLI.Out(), "No backup matches")
		return nil
	}
	fmt.Fprintln(dockerCLI.Out(), "These backups will be removed for good:")
	var seen report.ForgetBackups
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
	return mesh.Post(ctx, path, seen, &chosen)
}

// Accept lets the backups of a volume expire that are held back, after a confirmation.
func Accept(ctx context.Context, dockerCLI command.Cli, name string, what report.AcceptChange, yes bool) error {
	mesh, path := meshapi.New(dockerCLI.Client()), report.BackupTargetPath+"/accept/"+name
	var changes []string
	what.DryRun = true
	if err := mesh.Post(ctx, path, what, &changes); err != nil {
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
	return mesh.Post(ctx, path, what, &changes)
}
