package main

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/meshd/report"
)

const forgetPasswordHelp = "Go on although the swarm forgets the password of its present backups"

func targetCommand(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{Use: "target", Short: "Manage where volumes are backed up", Args: cli.NoArgs, RunE: command.ShowHelp(dockerCLI.Err())}
	var format string
	show := &cobra.Command{
		Use: "show [OPTIONS]", Short: "Show the target and its repositories", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return volumes.ShowTarget(cmd.Context(), dockerCLI, format)
		},
	}
	show.Flags().StringVar(&format, "format", "", `Print only the repositories: "table", "json" or a Go template`)
	var force bool
	rm := &cobra.Command{
		Use: "rm [OPTIONS]", Aliases: []string{"remove"}, Short: "Stop using the target, and keep its files", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := meshapi.New(dockerCLI.Client()).Do(cmd.Context(), http.MethodDelete, report.BackupTargetPath, url.Values{"force": {strconv.FormatBool(force)}})
			return err
		},
	}
	rm.Flags().BoolVarP(&force, "force", "f", false, forgetPasswordHelp)
	cmd.AddCommand(targetSetCommand(dockerCLI), show, rm, &cobra.Command{
		Use: "password", Short: "Print the password that opens all backups of volumes", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var reply struct{ Password string }
			err := meshapi.New(dockerCLI.Client()).Post(cmd.Context(), report.BackupTargetPath+"/password", nil, &reply)
			if err == nil {
				_, err = fmt.Fprintln(dockerCLI.Out(), terminal.Printable(reply.Password))
			}
			return err
		},
	})
	return cmd
}

func targetSetCommand(dockerCLI command.Cli) *cobra.Command {
	var o volumes.TargetOptions
	cmd := &cobra.Command{
		Use: "set [OPTIONS] FOLDER|s3://BUCKET/FOLDER", Short: "Set where volumes are backed up", Args: cli.ExactArgs(1),
		Long: "Set where volumes are backed up: a folder that all managers share, or an object store with the keys in\n" +
			"$AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY. Backups that are already there can then be restored.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return volumes.SetTarget(cmd.Context(), dockerCLI, args[0], o)
		},
	}
	cmd.Flags().StringVar(&o.PasswordFile, "password-file", "", `File with the password, or "-" (default: the present one, or a random one)`)
	cmd.Flags().BoolVarP(&o.Force, "force", "f", false, forgetPasswordHelp)
	cmd.Flags().BoolVar(&o.New, "new", false, "Start an empty target in the place of one that is lost")
	addS3Flags(cmd.Flags(), &o.S3)
	return cmd
}

func volumeCheckCommand(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "check [VOLUME]", Short: "Read all backups of a volume, or of all volumes, and report damage", Args: cli.RequiresMaxArgs(1),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return volumes.Check(cmd.Context(), dockerCLI, cmd.Flags().Arg(0))
		},
	}
}

func volumeForgetCommand(dockerCLI command.Cli) *cobra.Command {
	var which report.ForgetBackups
	var yes bool
	cmd := &cobra.Command{
		Use: "forget [OPTIONS] VOLUME [BACKUP...]", Short: "Remove backups of a volume", Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			which.IDs = args[1:]
			return volumes.Forget(cmd.Context(), dockerCLI, args[0], which, yes)
		},
	}
	cmd.Flags().TimeVar(&which.Before, "before", time.Time{}, []string{time.DateOnly, time.RFC3339}, "Remove those before a date in UTC, such as 2026-12-01")
	cmd.Flags().BoolVar(&which.All, "all", false, "Remove all of them")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}

func volumeAcceptCommand(dockerCLI command.Cli) *cobra.Command {
	var what report.AcceptChange
	var yes bool
	cmd := &cobra.Command{
		Use: "accept [OPTIONS] VOLUME", Short: "Let backups expire after a volume has shrunk or its retention has changed", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return volumes.Accept(cmd.Context(), dockerCLI, args[0], what, yes)
		},
	}
	cmd.Flags().BoolVar(&what.Size, "size", false, "Accept that the volume has shrunk")
	cmd.Flags().BoolVar(&what.Retention, "retention", false, "Apply a stricter mesh.backup.keep now")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}
