package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
)

// targetOptions contains the flags for a new backup target.
type targetOptions struct {
	PasswordFile string
	Force, New   bool
	S3           s3Options
}

func (o targetOptions) request(place string, stdin io.Reader) (req backupsapi.SetBackupTarget, err error) {
	req.Force, req.New = o.Force, o.New
	if bucket, ok := strings.CutPrefix(place, s3Scheme); ok {
		req.S3, err = o.S3.folder(bucket)
	} else {
		req.Folder = place
		if o.S3 != (s3Options{}) {
			err = errors.New("--s3-endpoint and --s3-region need a target such as s3://BUCKET/FOLDER")
		}
	}
	if err != nil || o.PasswordFile == "" {
		return req, err
	}
	var raw []byte
	if o.PasswordFile == "-" {
		raw, err = input.ReadAtMost(stdin, "the password", input.MaxPassphrase)
	} else {
		raw, err = input.ReadFile(o.PasswordFile)
	}
	if err != nil {
		return req, err
	}
	text, err := input.DecodeText(o.PasswordFile, raw)
	if req.Password = strings.TrimSpace(string(text)); err == nil && req.Password == "" { // as restic reads the same file
		err = errors.New("the file with the password is empty")
	}
	return req, err
}

// setTarget sets where volumes are backed up.
func setTarget(ctx context.Context, dockerCLI command.Cli, place string, o targetOptions) error {
	req, err := o.request(place, dockerCLI.In())
	if err != nil {
		return err
	}
	t, err := backupsapi.SetTarget.Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return err
	}
	if req.S3 != nil && req.S3.SessionToken != "" {
		t.Warnings = append(t.Warnings, "the backups will fail once $AWS_SESSION_TOKEN expires. Prefer keys that do not expire.")
	}
	for _, warning := range t.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", terminal.Printable(warning))
	}
	fmt.Fprintln(dockerCLI.Out(), "Backups of volumes go to", terminal.Printable(t.Place))
	if slices.ContainsFunc(t.Repositories, func(r backupsapi.Repository) bool { return !r.Newest.IsZero() }) {
		fmt.Fprintln(dockerCLI.Out(), `It already has backups: see "meshctl volume backups"`)
	}
	if t.Generated {
		fmt.Fprintln(dockerCLI.Out(), `Keep their password outside of the swarm: "meshctl volume target password" prints it`)
	}
	return nil
}

// repositoryRow is a repository in the target.
type repositoryRow struct {
	terminal.NoHeader
	Volume, Repository, Newest, Checked, Error string
}

// showTarget prints the target and its repositories. With a format, it prints only the latter.
func showTarget(ctx context.Context, dockerCLI command.Cli, format string) error {
	t, err := backupsapi.ShowTarget.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	place := strings.TrimSuffix(t.Place, "/")
	if bucket, ok := strings.CutPrefix(place, s3Scheme); ok {
		place, t.Place = "s3:"+strings.TrimSuffix(t.Endpoint, "/")+"/"+bucket, t.Place+" at "+t.Endpoint // restic's form
	}
	if format == "" {
		fmt.Fprintf(dockerCLI.Out(), "Target: %s\n\n", terminal.Printable(t.Place))
	}
	age := func(at time.Time) string {
		if at.IsZero() {
			return "never"
		}
		return units.HumanDuration(time.Since(at)) + " ago"
	}
	var rows []formatter.SubContext
	for _, r := range t.Repositories {
		rows = append(rows, &repositoryRow{Volume: r.Volume, Repository: place + "/" + r.Path, Newest: age(r.Newest), Checked: age(r.Checked), Error: cmp.Or(r.CheckError, r.PruneError)})
	}
	header := formatter.SubHeaderContext{"Volume": "VOLUME", "Repository": "REPOSITORY", "Newest": "LAST BACKUP", "Checked": "LAST CHECK", "Error": "ERROR"}
	return terminal.WriteRows(dockerCLI.Out(), cmp.Or(format, formatter.TableFormatKey), "table {{.Volume}}\t{{.Repository}}\t{{.Newest}}\t{{.Checked}}\t{{.Error}}", header, rows)
}
