package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
)

// scheduleOptions contains the flags for regular backups.
type scheduleOptions struct {
	Every  time.Duration
	Keep   int
	Detach bool
	S3     s3Options
}

// target sets where a schedule writes to.
func (o scheduleOptions) target(to string, b *cluster.Schedule) (err error) {
	if place, ok := strings.CutPrefix(to, s3Scheme); ok {
		b.S3, err = o.S3.folder(place)
	} else {
		b.Folder = to
	}
	return err
}

// createSchedule creates a schedule of regular backups.
func createSchedule(ctx context.Context, dockerCLI command.Cli, to string, o backupOptions) error {
	if len(o.Recipients) == 0 {
		return errors.New("regular backups are encrypted for a public key, so that managers need no passphrase: add --recipient, for example ~/.ssh/id_ed25519.pub")
	}
	keys, err := readRecipients(o.Recipients)
	if err != nil {
		return err
	}
	b := cluster.Schedule{Every: o.Schedule.Every, Keep: o.Schedule.Keep, Recipients: keys}
	if err := o.Schedule.target(to, &b); err != nil {
		return err
	}
	if err := cluster.Check(b); err != nil {
		return err
	}
	mesh := meshapi.New(dockerCLI.Client())
	made, err := backupsapi.CreateSchedule.Call(ctx, mesh, b)
	if err != nil {
		return err
	}
	if !o.Schedule.Detach {
		if err := confirmSchedule(ctx, mesh, dockerCLI.Err(), made.ID); err != nil {
			return err
		}
	}
	if b.S3 != nil && b.S3.SessionToken != "" {
		fmt.Fprintln(dockerCLI.Err(), "Warning: the backups will fail once $AWS_SESSION_TOKEN expires. Prefer keys that do not expire.")
	}
	_, err = fmt.Fprintln(dockerCLI.Out(), terminal.Printable(made.ID))
	return err
}

// confirmSchedule waits for the first backup of a new schedule, and removes the schedule if that fails. Only the leader can try the
// target, since this machine may have other folders and routes.
func confirmSchedule(ctx context.Context, mesh meshapi.Client, stderr io.Writer, id string) error {
	fmt.Fprintln(stderr, "Waiting for the first backup")
	b, err := awaitFirstBackup(ctx, mesh, id)
	if err != nil {
		fmt.Fprintf(stderr, "Schedule %s was created, but its result is unknown: see \"meshctl swarm backups ls\"\n", terminal.Printable(id))
		return err
	}
	reason := terminal.Printable(b.Last.Error)
	if b.Last.Written.IsZero() {
		if _, err := backupsapi.RemoveSchedule.For(url.PathEscape(id)).Do(ctx, mesh); err != nil {
			return fmt.Errorf("the first backup failed: %s; removing schedule %s failed, too: %w", reason, terminal.Printable(id), err)
		}
		return fmt.Errorf("the first backup failed, so none are scheduled: %s", reason)
	}
	fmt.Fprintln(stderr, "Wrote", terminal.Printable(b.Last.File))
	if reason != "" {
		fmt.Fprintln(stderr, "Warning:", reason)
	}
	return nil
}

// awaitFirstBackup returns a schedule once it has a result. It tolerates errors for a minute, in which managers can elect a new leader.
func awaitFirstBackup(ctx context.Context, mesh meshapi.Client, id string) (cluster.Schedule, error) {
	for answered := time.Now(); ; {
		all, err := backupsapi.ListSchedules.Do(ctx, mesh)
		switch i := slices.IndexFunc(all, func(b cluster.Schedule) bool { return b.ID == id }); {
		case err != nil:
			if time.Since(answered) > time.Minute {
				return cluster.Schedule{}, err
			}
		case i < 0:
			return cluster.Schedule{}, errors.New("the schedule was removed meanwhile")
		case !all[i].Last.Tried.IsZero():
			return all[i], nil
		default:
			answered = time.Now()
		}
		if !tick.Sleep(ctx, 200*time.Millisecond) {
			return cluster.Schedule{}, ctx.Err()
		}
	}
}

const schedulesTable = "table {{.ID}}\t{{.Target}}\t{{.Every}}\t{{.Keep}}\t{{.Written}}\t{{.Size}}\t{{.Error}}"

// printSchedules prints schedules with their last results.
func printSchedules(dockerCLI command.Cli, format string, all []cluster.Schedule) error {
	rows := make([]formatter.SubContext, 0, len(all))
	for _, b := range all {
		row := scheduleRow{
			ID: b.ID, Target: targetText(b), Every: b.Every.String(), Keep: "all", Written: "never",
			File: b.Last.File, Node: b.Last.Node, Error: b.Last.Error,
		}
		if b.Keep > 0 {
			row.Keep = fmt.Sprint(b.Keep)
		}
		if !b.Last.Written.IsZero() {
			row.Written, row.Size = units.HumanDuration(time.Since(b.Last.Written))+" ago", units.HumanSize(float64(b.Last.Size))
		}
		rows = append(rows, &row)
	}
	header := formatter.SubHeaderContext{
		"ID": "ID", "Target": "TARGET", "Every": "EVERY", "Keep": "KEEP", "Written": "LAST BACKUP", "Size": "SIZE", "File": "FILE", "Node": "NODE", "Error": "ERROR",
	}
	return terminal.WriteRows(dockerCLI.Out(), format, schedulesTable, header, rows)
}

// scheduleRow is a schedule of backups.
type scheduleRow struct {
	terminal.NoHeader
	ID, Target, Every, Keep, Written, Size, File, Node, Error string
}

// targetText returns where a schedule writes to.
func targetText(b cluster.Schedule) string {
	if b.S3 == nil {
		return b.Folder
	}
	return strings.TrimSuffix(s3Scheme+b.S3.Bucket+"/"+b.S3.Folder, "/")
}
