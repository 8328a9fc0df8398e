package backups

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
)

func volumeBackupCommand(dockerCLI command.Cli) *cobra.Command {
	var node string
	var detach bool
	cmd := &cobra.Command{
		Use: "backup [OPTIONS] VOLUME", Short: "Back up a volume now", Args: cli.ExactArgs(1),
		Long: "Back up a volume now, together with the other volumes of its task.\n" +
			"Containers that write to it are paused for a moment, unless the label mesh.backup.mode says otherwise.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return backUpVolume(cmd.Context(), dockerCLI, args[0], node, detach)
		},
	}
	cmd.Flags().StringVar(&node, "node", "", "The node, if several have a volume with this name")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "Print the ID of the operation instead of waiting for it")
	return cmd
}

func volumeBackupsCommand(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "backups [OPTIONS] [VOLUME]", Short: "List the backups of a volume, or the newest backup of each", Args: cli.RequiresMaxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return printBackups(cmd.Context(), dockerCLI, cmp.Or(args...), cmp.Or(format, formatter.TableFormatKey))
		},
	}
	cmd.Flags().StringVar(&format, "format", "", `Format the output: "table", "json" or a Go template`)
	return cmd
}

func volumeRestoreCommand(dockerCLI command.Cli) *cobra.Command {
	var request backupsapi.VolumeRestoreRequest
	var at string
	var detach bool
	cmd := &cobra.Command{
		Use: "restore [OPTIONS] VOLUME", Short: "Restore a volume from a backup", Args: cli.ExactArgs(1),
		Long: "Restore a volume from its newest backup, together with the other volumes of its task.\n" +
			"The task is stopped when the data is ready, and starts with it. The former data is kept under a new name.",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, name := range []string{"at", "id", "as", "from", "to"} { // an unset variable of a script must not mean the default
				if f := cmd.Flag(name); f.Changed && f.Value.String() == "" {
					return fmt.Errorf("--%s is empty", name)
				}
			}
			if at != "" {
				request.At, err = parseTime(at, time.Now())
				if err != nil {
					return err
				}
			}
			return restoreVolume(cmd.Context(), dockerCLI, args[0], request, detach)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&at, "at", "", `Use the newest backup up to this time, such as "2026-12-24 18:00" (local) or 36h (ago)`)
	flags.StringVar(&request.ID, "id", "", "Use the backup with this ID")
	flags.StringVar(&request.From, "from", "", "Use a backup of the node with this hostname, if each node has its own data")
	flags.StringVar(&request.To, "to", "", "The node that gets the data (default: where the volume is, or else one that fits)")
	flags.StringVar(&request.As, "as", "", "Restore only this volume, into a new one with this name")
	flags.BoolVarP(&request.Replace, "yes", "y", false, "Do not ask for confirmation")
	flags.BoolVarP(&detach, "detach", "d", false, "Print the ID of the operation instead of waiting for it")
	cmd.MarkFlagsMutuallyExclusive("at", "id")
	return cmd
}

const forgetPasswordHelp = "Go on although the swarm forgets the password of its present backups"

func targetCommand(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{Use: "target", Short: "Manage where volumes are backed up", Args: cli.NoArgs, RunE: command.ShowHelp(dockerCLI.Err())}
	var format string
	show := &cobra.Command{
		Use: "show [OPTIONS]", Short: "Show the target and its repositories", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return showTarget(cmd.Context(), dockerCLI, format)
		},
	}
	show.Flags().StringVar(&format, "format", "", `Print only the repositories: "table", "json" or a Go template`)
	var force bool
	rm := &cobra.Command{
		Use: "rm [OPTIONS]", Aliases: []string{"remove"}, Short: "Stop using the target, and keep its files", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			query := url.Values{"force": {strconv.FormatBool(force)}}
			_, err := backupsapi.RemoveTarget.Query(query).Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
			return err
		},
	}
	rm.Flags().BoolVarP(&force, "force", "f", false, forgetPasswordHelp)
	cmd.AddCommand(targetSetCommand(dockerCLI), show, rm, &cobra.Command{
		Use: "password", Short: "Print the password that opens all backups of volumes", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			reply, err := backupsapi.ShowPassword.Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
			if err == nil {
				_, err = fmt.Fprintln(dockerCLI.Out(), terminal.Printable(reply.Password))
			}
			return err
		},
	})
	return cmd
}

func targetSetCommand(dockerCLI command.Cli) *cobra.Command {
	var o targetOptions
	cmd := &cobra.Command{
		Use: "set [OPTIONS] FOLDER|s3://BUCKET/FOLDER", Short: "Set where volumes are backed up", Args: cli.ExactArgs(1),
		Long: "Set where volumes are backed up: a folder that all managers share, or an object store with the keys in\n" +
			"$AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY. Backups that are already there can then be restored.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return setTarget(cmd.Context(), dockerCLI, args[0], o)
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
			return checkBackups(cmd.Context(), dockerCLI, cmd.Flags().Arg(0))
		},
	}
}

func volumeForgetCommand(dockerCLI command.Cli) *cobra.Command {
	var which backupsapi.ForgetBackups
	var yes bool
	cmd := &cobra.Command{
		Use: "forget [OPTIONS] VOLUME [BACKUP...]", Short: "Remove backups of a volume", Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			which.IDs = args[1:]
			return forgetBackups(cmd.Context(), dockerCLI, args[0], which, yes)
		},
	}
	cmd.Flags().TimeVar(&which.Before, "before", time.Time{}, []string{time.DateOnly, time.RFC3339}, "Remove those before a date in UTC, such as 2026-12-01")
	cmd.Flags().BoolVar(&which.All, "all", false, "Remove all of them")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}

func volumeAcceptCommand(dockerCLI command.Cli) *cobra.Command {
	var what backupsapi.AcceptChange
	var yes bool
	cmd := &cobra.Command{
		Use: "accept [OPTIONS] VOLUME", Short: "Let backups expire after a volume has shrunk or its retention has changed", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return acceptChange(cmd.Context(), dockerCLI, args[0], what, yes)
		},
	}
	cmd.Flags().BoolVar(&what.Size, "size", false, "Accept that the volume has shrunk")
	cmd.Flags().BoolVar(&what.Retention, "retention", false, "Apply a stricter mesh.backup.keep now")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}
