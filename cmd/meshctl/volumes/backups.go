package volumes

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// backupRow is a backup of a volume.
type backupRow struct {
	terminal.NoHeader
	ID, Volume, Service, Node, Time, Size, Added, Repository, Notes string
}

// PrintBackups prints the backups of a volume. If name is empty, it prints the newest of each volume.
func PrintBackups(ctx context.Context, dockerCLI command.Cli, name, format string) error {
	var list []report.VolumeBackup
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.VolumeBackupsPath, url.Values{"volume": {name}}, &list); err != nil {
		return err
	}
	terminal.MakePrintable(&list)
	var rows []formatter.SubContext
	node := ""
	for _, b := range list {
		row := backupRow{ID: fmt.Sprintf("%.8s", b.ID), Volume: b.Volume, Service: b.Service, Node: b.Hostname, Repository: b.Repository, Notes: strings.Join(b.Notes, "; ")}
		if b.ID != "" {
			row.Time, row.Size, row.Added = b.Time.Local().Format(time.RFC3339), byteSize(b.Size), byteSize(b.Added)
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

// BackUp makes a backup of a volume. node may be empty.
func BackUp(ctx context.Context, dockerCLI command.Cli, name, node string, detach bool) error {
	body, err := meshapi.New(dockerCLI.Client()).Do(ctx, http.MethodPost, "/mesh/volumes/"+url.PathEscape(name)+"/backup", url.Values{"node": {node}})
	if err != nil {
		return err
	}
	var op report.VolumeOp
	if err := json.Unmarshal(body, &op); err != nil {
		return err
	}
	if detach {
		_, err := fmt.Fprintln(dockerCLI.Out(), terminal.Printable(op.ID))
		return err
	}
	if op, err = Follow(ctx, dockerCLI, op.ID); err != nil {
		return err
	}
	for _, warning := range op.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", terminal.Printable(warning))
	}
	held := ""
	if op.Held > 0 {
		held = ", with a pause of " + op.Held.Round(time.Millisecond).String()
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Backed up %s (%s)%s.\n", strings.Join(op.Volumes, ", "), byteSize(op.Bytes), held)
	return err
}

// Restore says what a restore would do, asks if that affects tasks or data, and starts it. request.Replace skips the question.
func Restore(ctx context.Context, dockerCLI command.Cli, name string, request report.VolumeRestoreRequest, detach bool) error {
	var plan report.VolumeRestore
	send := func(dryRun bool) error {
		request.DryRun = dryRun
		defer terminal.MakePrintable(&plan)
		return meshapi.New(dockerCLI.Client()).Post(ctx, "/mesh/volumes/"+url.PathEscape(name)+"/restore", request, &plan)
	}
	if err := send(true); err != nil {
		return err
	}
	for _, b := range plan.Backups {
		if text := replacesDirectory(ctx, dockerCLI, b.Volume, plan.NodeID, plan.Hostname); text != "" {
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
	if err := send(false); err != nil {
		return err
	}
	if detach {
		_, err := fmt.Fprintln(dockerCLI.Out(), plan.Operation)
		return err
	}
	op, err := Follow(ctx, dockerCLI, plan.Operation)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Restored %s on %s.\n", strings.Join(op.Volumes, ", "), op.To)
	return err
}

func printRestore(dockerCLI command.Cli, plan report.VolumeRestore) {
	for _, b := range plan.Backups {
		fmt.Fprintf(dockerCLI.Err(), "Backup %.8s of %s from %s (%s ago, %s) goes to node %s.\n", b.ID, b.Volume,
			b.Time.Local().Format(time.RFC3339), strings.ToLower(units.HumanDuration(time.Since(b.Time))), byteSize(b.Size), plan.Hostname)
	}
	for _, effect := range plan.Effects {
		fmt.Fprintln(dockerCLI.Err(), effect)
	}
	for _, warning := range plan.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", warning)
	}
}

// ParseTime parses a time, a date or an age. It returns the end of that second or day, so that the time of a backup in a list selects that
// backup. The default time zone is that of now. Abbreviations of zones are ambiguous, so it accepts only UTC.
func ParseTime(text string, now time.Time) (time.Time, error) {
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
