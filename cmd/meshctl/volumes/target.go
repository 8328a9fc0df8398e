package volumes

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

	"github.com/meshd/meshd/cmd/meshctl/backups"
	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// TargetOptions contains the flags for a new backup target.
type TargetOptions struct {
	PasswordFile string
	Force, New   bool
	S3           backups.S3Options
}

func (o TargetOptions) request(place string, stdin io.Reader) (req report.SetBackupTarget, err error) {
	req.Force, req.New = o.Force, o.New
	if bucket, ok := strings.CutPrefix(place, backups.S3Scheme); ok {
		req.S3, err = o.S3.Folder(bucket)
	} else if req.Folder = place; o.S3 != (backups.S3Options{}) {
		err = errors.New("--s3-endpoint and --s3-region need a target such as s3://BUCKET/FOLDER")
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

// SetTarget sets where volumes are backed up.
func SetTarget(ctx context.Context, dockerCLI command.Cli, place string, o TargetOptions) error {
	req, err := o.request(place, dockerCLI.In())
	if err != nil {
		return err
	}
	var t report.BackupTarget
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, report.BackupTargetPath, req, &t); err != nil {
		return err
	}
	if req.S3 != nil && req.S3.SessionToken != "" {
		t.Warnings = append(t.Warnings, "the backups will fail once $AWS_SESSION_TOKEN expires. Prefer keys that do not expire.")
	}
	for _, warning := range t.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", terminal.Printable(warning))
	}
	fmt.Fprintln(dockerCLI.Out(), "Backups of volumes go to", terminal.Printable(t.Place))
	if slices.ContainsFunc(t.Repositories, func(r report.Repository) bool { return !r.Newest.IsZero() }) {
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

// ShowTarget prints the target and its repositories. With a format, it prints only the latter.
func ShowTarget(ctx context.Context, dockerCLI command.Cli, format string) error {
	var t report.BackupTarget
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.BackupTargetPath, nil, &t); err != nil {
		return err
	}
	place := strings.TrimSuffix(t.Place, "/")
	if bucket, ok := strings.CutPrefix(place, backups.S3Scheme); ok {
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
