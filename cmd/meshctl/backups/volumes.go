package backups

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
)

// backupRow is a backup of a volume.
type backupRow struct {
	terminal.NoHeader
	ID, Volume, Service, Node, Time, Size, Added, Repository, Notes string
}

// printBackups prints the backups of a volume. If name is empty, it prints the newest of each volume.
func printBackups(ctx context.Context, dockerCLI command.Cli, name, format string) error {
	list, err := backupsapi.List.Query(url.Values{"volume": {name}}).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	terminal.MakePrintable(&list)
	var rows []formatter.SubContext
	node := ""
	for _, b := range list {
		row := backupRow{ID: fmt.Sprintf("%.8s", b.ID), Volume: b.Volume, Service: b.Service, Node: b.Hostname, Repository: b.Repository, Notes: strings.Join(b.Notes, "; ")}
		if b.ID != "" {
			row.Time, row.Size, row.Added = b.Time.Local().Format(time.RFC3339), volumes.ByteSize(b.Size), volumes.ByteSize(b.Added)
		}
		if b.Hostname != "" {
			node = "{{.Node}}\t"
		}
		rows = append(rows, &row)
	}
	header := formatter.SubHeaderContext{
		"ID": "ID", "Volume": "VOLUME", "Service": "SERVICE", "Node": "NODE", "Time": "TIME", "Size": "SIZE", "Added": "ADDED", "Repository": "REPOSITORY", "Notes": "NOTES",
	}
	return terminal.WriteRows(dockerCLI.Out(), format, "table {{.ID}}\t{{.Volume}}\t{{.Service}}\t"+node+"{{.Time}}\t{{.Size}}\t{{.Added}}\t{{.Notes}}", header, rows)
}

// backUpVolume makes a backup of a volume. node may be empty.
func backUpVolume(ctx context.Context, dockerCLI command.Cli, name, node string, detach bool) error {
	op, err := backupsapi.BackUp.For(url.PathEscape(name)).Query(url.Values{"node": {node}}).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	if detach {
		_, err := fmt.Fprintln(dockerCLI.Out(), terminal.Printable(op.ID))
		return err
	}
	op, err = volumes.Follow(ctx, dockerCLI, op.ID)
	if err != nil {
		return err
	}
	for _, warning := range op.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", terminal.Printable(warning))
	}
	held := ""
	if op.Held > 0 {
		held = ", with a pause of " + op.Held.Round(time.Millisecond).String()
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Backed up %s (%s)%s.\n", strings.Join(op.Volumes, ", "), volumes.ByteSize(op.Bytes), held)
	return err
}

// restoreVolume says what a restore would do, asks if that affects tasks or data, and starts it. request.Replace skips the question.
func restoreVolume(ctx context.Context, dockerCLI command.Cli, name string, request backupsapi.VolumeRestoreRequest, detach bool) error {
	send := func(dryRun bool) (backupsapi.VolumeRestore, error) {
		request.DryRun = dryRun
		plan, err := backupsapi.Restore.For(url.PathEscape(name)).Call(ctx, meshapi.New(dockerCLI.Client()), request)
		terminal.MakePrintable(&plan)
		return plan, err
	}
	plan, err := send(true)
	if err != nil {
		return err
	}
	for _, b := range plan.Backups {
		if text := volumes.ReplacesDirectory(ctx, dockerCLI, b.Volume, plan.NodeID, plan.Hostname); text != "" {
			plan.Effects = append(plan.Effects, text)
		}
	}
	printRestore(dockerCLI, plan)
	if len(plan.Effects) > 0 && !request.Replace {
		if err := terminal.Confirm(dockerCLI); err != nil {
			return err
		}
		request.Replace = true
	}
	request.ID, request.To = plan.Backups[0].ID, plan.NodeID // only what the user has seen
	plan, err = send(false)
	if err != nil {
		return err
	}
	if detach {
		_, err := fmt.Fprintln(dockerCLI.Out(), plan.Operation)
		return err
	}
	op, err := volumes.Follow(ctx, dockerCLI, plan.Operation)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Restored %s on %s.\n", strings.Join(op.Volumes, ", "), op.To)
	return err
}

func printRestore(dockerCLI command.Cli, plan backupsapi.VolumeRestore) {
	for _, b := range plan.Backups {
		fmt.Fprintf(dockerCLI.Err(), "Backup %.8s of %s from %s (%s ago, %s) goes to node %s.\n", b.ID, b.Volume,
			b.Time.Local().Format(time.RFC3339), strings.ToLower(units.HumanDuration(time.Since(b.Time))), volumes.ByteSize(b.Size), plan.Hostname)
	}
	for _, effect := range plan.Effects {
		fmt.Fprintln(dockerCLI.Err(), effect)
	}
	for _, warning := range plan.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", warning)
	}
}

// parseTime parses a time, a date or an age. It returns the end of that second or day, so that the time of a backup in a list selects that
// backup. The default time zone is that of now. Abbreviations of zones are ambiguous, so it accepts only UTC.
func parseTime(text string, now time.Time) (time.Time, error) {
	if age, err := time.ParseDuration(text); err == nil && age > 0 {
		return now.Add(-age), nil
	}
	if day, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		return day.AddDate(0, 0, 1).Add(-1), nil
	}
	compact := strings.NewReplacer("UTC", "Z", "T", "", " ", "").Replace(text)
	for _, clock := range []string{"15:04:05", "15:04"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
			if t, err := time.ParseInLocation(time.DateOnly+clock+zone, compact, now.Location()); err == nil {
				return t.Truncate(time.Second).Add(time.Second - 1), nil
			}
		}
	}
	return time.Time{}, fmt.Errorf(`invalid time %q: use a form such as 2026-12-24, "2026-12-24 18:00", 2026-12-24T18:00:00+01:00 or 36h`, text)
}
