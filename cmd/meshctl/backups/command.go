package backups

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
)

// Extend adds the commands for backups of the cluster to "swarm", and those for backups of volumes to "volume".
func Extend(dockerCLI command.Cli, commands []*cobra.Command) {
	dockercmd.Find(commands, "swarm").AddCommand(backupCommand(dockerCLI), backupsCommand(dockerCLI), restoreCommand(dockerCLI))
	volume := dockercmd.Find(commands, "volume")
	volume.AddCommand(targetCommand(dockerCLI), volumeAcceptCommand(dockerCLI))
	for _, cmd := range []*cobra.Command{
		volumeBackupCommand(dockerCLI), volumeBackupsCommand(dockerCLI), volumeRestoreCommand(dockerCLI),
		volumeCheckCommand(dockerCLI), volumeForgetCommand(dockerCLI),
	} {
		cmd.ValidArgsFunction = volumes.CompleteVolumes(dockerCLI)
		volume.AddCommand(cmd)
	}
}

func backupCommand(dockerCLI command.Cli) *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use: "backup [OPTIONS] FILE", Short: "Back up the swarm to a file", Args: cli.ExactArgs(1),
		Long: "Back up the swarm to a file: services, networks, secrets, configs, nodes, the CA with its key, join tokens and all other\n" +
			"keys. Any manager can do it, and the swarm goes on meanwhile. Volumes and images are not part of it.\n\n" +
			"The file is encrypted with a passphrase, or for public keys (--recipient). \"-\" writes to standard output.\n\n" +
			"With --every the managers write backups regularly. FILE is then an existing folder on the managers' machines, or\n" +
			"s3://BUCKET/FOLDER in an object store, with the keys in $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY.\n" +
			"The command waits for the first backup. If that fails, it removes the schedule again.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("every") {
				return createSchedule(cmd.Context(), dockerCLI, args[0], o)
			}
			if o.Schedule.Keep != 0 || o.Schedule.Detach || strings.HasPrefix(args[0], s3Scheme) {
				return errors.New("--detach, --keep and s3://... are for regular backups: add --every")
			}
			return writeBackup(cmd.Context(), dockerCLI, args[0], o)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&o.Recipients, "recipient", "r", nil, "Encrypt for a public key of age or SSH, or for those in a file, instead of with a passphrase")
	flags.BoolVar(&o.Unencrypted, "unencrypted", false, "Do not encrypt: whoever reads the file controls the swarm")
	addPassphraseFlags(flags, &o.Passphrase)
	addScheduleFlags(flags, &o.Schedule)
	for _, flag := range []string{"unencrypted", "passphrase-file"} {
		cmd.MarkFlagsMutuallyExclusive("every", flag)
	}
	cmd.MarkFlagsMutuallyExclusive("recipient", "unencrypted", "passphrase-file")
	return cmd
}

func addPassphraseFlags(flags *pflag.FlagSet, o *passphraseOptions) {
	flags.StringVar(&o.File, "passphrase-file", "",
		`Read the passphrase from a file, or from standard input if it is "-" (default: $`+passphraseVariable+`, or a prompt)`)
}

func addScheduleFlags(flags *pflag.FlagSet, o *scheduleOptions) {
	flags.DurationVar(&o.Every, "every", 0, "Write backups regularly, for example every 6h")
	flags.IntVar(&o.Keep, "keep", 0, "Number of regular backups to keep (default all)")
	flags.BoolVarP(&o.Detach, "detach", "d", false, "Do not wait for the first regular backup")
	addS3Flags(flags, &o.S3)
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
			all, err := backupsapi.ListSchedules.Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
			if err != nil {
				return err
			}
			return printSchedules(dockerCLI, format, all)
		},
	}
	ls.Flags().StringVar(&format, "format", "table", terminal.FormatUsage)
	rm := &cobra.Command{
		Use: "rm SCHEDULE [SCHEDULE...]", Aliases: []string{"remove"}, Short: "Stop regular backups, and keep their files", Args: cli.RequiresMinArgs(1),
		ValidArgsFunction: completeSchedules(dockerCLI),
		RunE: func(cmd *cobra.Command, args []string) error {
			var errs []error
			for _, id := range args {
				_, err := backupsapi.RemoveSchedule.For(url.PathEscape(id)).Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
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
		all, err := backupsapi.ListSchedules.Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		var ids []string
		for _, b := range all {
			ids = append(ids, cobra.CompletionWithDesc(b.ID, targetText(b)))
		}
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

func restoreCommand(dockerCLI command.Cli) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use: "restore [OPTIONS] FILE", Short: "Restore a swarm from a backup on this node", Args: cli.ExactArgs(1),
		Long: "Restore a swarm from a backup. This node becomes its only manager, also on another machine and at another address.\n" +
			"Nothing changes if the file is damaged or incomplete. \"-\" reads from standard input.\n\n" +
			"FILE may be s3://BUCKET/FOLDER/FILE in an object store, or s3://BUCKET/FOLDER/ for the newest regular backup there,\n" +
			"with the keys in $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY.\n\n" +
			"Nodes of the swarm that still run come back by themselves, and their tasks run on. Tasks of other nodes start anew.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return restoreCluster(cmd.Context(), dockerCLI, args[0], o)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&o.Identities, "identity", "i", nil, "Decrypt with the private key of age or SSH in this file")
	flags.BoolVar(&o.Check, "check", false, "Only check the file, and show what it contains")
	flags.BoolVar(&o.Leave, "leave", false, "Leave the swarm that this node is in. Its present state is lost")
	flags.BoolVar(&o.Force, "force", false, "As --leave, and restore even if the swarm of the backup still works")
	flags.StringVar(&o.Advertise, "advertise-addr", "", `Address that other nodes use for this one, as of "swarm init"`)
	flags.StringVar(&o.Listen, "listen-addr", "", `Address to listen on, as of "swarm init"`)
	flags.StringVar(&o.DataIP, "data-path-addr", "", `Address for the traffic of containers, as of "swarm init"`)
	addPassphraseFlags(flags, &o.Passphrase)
	addS3Flags(flags, &o.S3)
	cmd.MarkFlagsMutuallyExclusive("identity", "passphrase-file")
	return cmd
}

func addS3Flags(flags *pflag.FlagSet, o *s3Options) {
	flags.StringVar(&o.Endpoint, "s3-endpoint", "", "URL of the object store (default $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL, or Amazon S3)")
	flags.StringVar(&o.Region, "s3-region", "", `Region of the object store (default $AWS_REGION, $AWS_DEFAULT_REGION, or "us-east-1")`)
}
