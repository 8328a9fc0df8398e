package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/meshd/backup"
)

// scheduleOptions contains the flags for regular backups.
type scheduleOptions struct {
	every  time.Duration
	keep   int
	detach bool
	s3     s3Options
}

func (o *scheduleOptions) addTo(flags *pflag.FlagSet) {
	flags.DurationVar(&o.every, "every", 0, "Write backups regularly, for example every 6h")
	flags.IntVar(&o.keep, "keep", 0, "Number of regular backups to keep (default all)")
	flags.BoolVarP(&o.detach, "detach", "d", false, "Do not wait for the first regular backup")
	o.s3.addTo(flags)
}

// target sets where a schedule writes to.
func (o scheduleOptions) target(to string, b *backup.Schedule) (err error) {
	if place, ok := strings.CutPrefix(to, s3Scheme); ok {
		b.S3, err = o.s3.folder(place)
	} else {
		b.Folder = to
	}
	return err
}

func runSchedule(ctx context.Context, dockerCLI command.Cli, to string, o backupOptions) error {
	if len(o.recipients) == 0 {
		return errors.New("regular backups are encrypted for a public key, so that managers need no passphrase: add --recipient, for example ~/.ssh/id_ed25519.pub")
	}
	keys, err := readRecipients(o.recipients)
	if err != nil {
		return err
	}
	b := backup.Schedule{Every: o.schedule.every, Keep: o.schedule.keep, Recipients: keys}
	if err := o.schedule.target(to, &b); err != nil {
		return err
	}
	if err := backup.Check(b); err != nil {
		return err
	}
	body, err := json.Marshal(b)
	if err != nil {
		return err
	}
	mesh := newMeshClient(dockerCLI.Client())
	answer, err := mesh.send(ctx, http.MethodPost, "/mesh/backups/create", nil, bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer answer.Close()
	var made struct{ ID string }
	if err := json.NewDecoder(answer).Decode(&made); err != nil {
		return err
	}
	if !o.schedule.detach {
		if err := confirmSchedule(ctx, mesh, dockerCLI.Err(), made.ID); err != nil {
			return err
		}
	}
	if b.S3 != nil && b.S3.SessionToken != "" {
		fmt.Fprintln(dockerCLI.Err(), "Warning: the backups will fail once $AWS_SESSION_TOKEN expires. Prefer keys that do not expire.")
	}
	_, err = fmt.Fprintln(dockerCLI.Out(), printable(made.ID))
	return err
}

// confirmSchedule waits for the first backup of a new schedule, and removes the schedule if that fails. Only the leader can try the
// target, since this machine may have other folders and routes.
func confirmSchedule(ctx context.Context, mesh meshClient, stderr io.Writer, id string) error {
	fmt.Fprintln(stderr, "Waiting for the first backup")
	b, err := awaitFirstBackup(ctx, mesh, id)
	if err != nil {
		fmt.Fprintf(stderr, "Schedule %s was created, but its result is unknown: see \"meshctl swarm backups ls\"\n", printable(id))
		return err
	}
	reason := printable(b.Last.Error)
	if b.Last.Written.IsZero() {
		if _, err := mesh.do(ctx, http.MethodDelete, "/mesh/backups/"+url.PathEscape(id), nil); err != nil {
			return fmt.Errorf("the first backup failed: %s; removing schedule %s failed, too: %w", reason, printable(id), err)
		}
		return fmt.Errorf("the first backup failed, so none are scheduled: %s", reason)
	}
	fmt.Fprintln(stderr, "Wrote", printable(b.Last.File))
	if reason != "" {
		fmt.Fprintln(stderr, "Warning:", reason)
	}
	return nil
}

// awaitFirstBackup returns a schedule once it has a result. It tolerates errors for a minute, in which managers can elect a new leader.
func awaitFirstBackup(ctx context.Context, mesh meshClient, id string) (backup.Schedule, error) {
	for answered := time.Now(); ; {
		var all []backup.Schedule
		err := mesh.get(ctx, "/mesh/backups", nil, &all)
		switch i := slices.IndexFunc(all, func(b backup.Schedule) bool { return b.ID == id }); {
		case err != nil:
			if time.Since(answered) > time.Minute {
				return backup.Schedule{}, err
			}
		case i < 0:
			return backup.Schedule{}, errors.New("the schedule was removed meanwhile")
		case !all[i].Last.Tried.IsZero():
			return all[i], nil
		default:
			answered = time.Now()
		}
		select {
		case <-ctx.Done():
			return backup.Schedule{}, ctx.Err()
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// backupsCommand returns the commands for regular backups.
func backupsCommand(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "backups", Short: "Manage regular backups", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var format string
	ls := &cobra.Command{
		Use: "ls [OPTIONS]", Aliases: []string{"list"}, Short: "List regular backups with their last results", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var all []backup.Schedule
			if err := newMeshClient(dockerCLI.Client()).get(cmd.Context(), "/mesh/backups", nil, &all); err != nil {
				return err
			}
			return printSchedules(dockerCLI, format, all)
		},
	}
	ls.Flags().StringVar(&format, "format", "table", formatUsage)
	rm := &cobra.Command{
		Use: "rm SCHEDULE [SCHEDULE...]", Aliases: []string{"remove"}, Short: "End regular backups, and keep their files", Args: cli.RequiresMinArgs(1),
		ValidArgsFunction: completeSchedules(dockerCLI),
		RunE: func(cmd *cobra.Command, args []string) error {
			var errs []error
			for _, id := range args {
				_, err := newMeshClient(dockerCLI.Client()).do(cmd.Context(), http.MethodDelete, "/mesh/backups/"+url.PathEscape(id), nil)
				if errs = append(errs, err); err == nil {
					fmt.Fprintln(dockerCLI.Out(), id)
				}
			}
			return errors.Join(errs...)
		},
	}
	root.AddCommand(ls, rm)
	return root
}

func completeSchedules(dockerCLI command.Cli) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		var all []backup.Schedule
		if err := newMeshClient(dockerCLI.Client()).get(cmd.Context(), "/mesh/backups", nil, &all); err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		var ids []string
		for _, b := range all {
			ids = append(ids, cobra.CompletionWithDesc(b.ID, targetText(b)))
		}
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

const schedulesTable = "table {{.ID}}\t{{.Target}}\t{{.Every}}\t{{.Keep}}\t{{.Written}}\t{{.Size}}\t{{.Error}}"

func printSchedules(dockerCLI command.Cli, format string, all []backup.Schedule) error {
	rows := make([]formatter.SubContext, 0, len(all))
	for _, b := range all {
		row := scheduleRow{ID: b.ID, Target: targetText(b), Every: b.Every.String(), Keep: "all", Written: "never", File: b.Last.File, Node: b.Last.Node, Error: b.Last.Error}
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
	return writeRows(dockerCLI.Out(), format, schedulesTable, header, rows)
}

// scheduleRow is a schedule of backups.
type scheduleRow struct {
	noHeader
	ID, Target, Every, Keep, Written, Size, File, Node, Error string
}

func targetText(b backup.Schedule) string {
	if b.S3 == nil {
		return b.Folder
	}
	return strings.TrimSuffix(s3Scheme+b.S3.Bucket+"/"+b.S3.Folder, "/")
}
