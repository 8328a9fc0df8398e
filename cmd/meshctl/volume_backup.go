package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/meshd/report"
)

func volumeBackupCommand(dockerCLI command.Cli) *cobra.Command {
	var node string
	var detach bool
	cmd := &cobra.Command{
		Use: "backup [OPTIONS] VOLUME", Short: "Back up a volume now", Args: cli.ExactArgs(1),
		Long: "Back up a volume now, together with the other volumes of its task.\n" +
			"Containers that write to it are paused for a moment, unless the label mesh.backup.mode says otherwise.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return volumes.BackUp(cmd.Context(), dockerCLI, args[0], node, detach)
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
			return volumes.PrintBackups(cmd.Context(), dockerCLI, cmp.Or(args...), cmp.Or(format, formatter.TableFormatKey))
		},
	}
	cmd.Flags().StringVar(&format, "format", "", `Format the output: "table", "json" or a Go template`)
	return cmd
}

func volumeRestoreCommand(dockerCLI command.Cli) *cobra.Command {
	var request report.VolumeRestoreRequest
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
				if request.At, err = volumes.ParseTime(at, time.Now()); err != nil {
					return err
				}
			}
			return volumes.Restore(cmd.Context(), dockerCLI, args[0], request, detach)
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

func volumeExportCommand(dockerCLI command.Cli) *cobra.Command {
	var node, file string
	cmd := &cobra.Command{
		Use: "export [OPTIONS] VOLUME", Short: "Write a volume of any node to a tar file", Args: cli.ExactArgs(1),
		Long: "Write a volume of any node to a tar file.\n" +
			"Containers keep running. If one can write to the volume, a warning says that the file may be inconsistent.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return volumes.Export(cmd.Context(), dockerCLI, args[0], node, file)
		},
	}
	cmd.Flags().StringVar(&node, "node", "", "Node with the volume, if several have one of this name")
	cmd.Flags().StringVarP(&file, "output", "o", "-", "Write to this file instead of standard output")
	return cmd
}

func volumeImportCommand(dockerCLI command.Cli) *cobra.Command {
	var o volumes.ImportOptions
	cmd := &cobra.Command{
		Use: "import [OPTIONS] VOLUME [FILE|-]", Short: "Create or replace a volume on any node from a tar file", Args: cli.RequiresRangeArgs(1, 2),
		Long: "Create or replace a volume on any node from a tar file, which may be compressed with gzip, zstd or bzip2.\n" +
			"Nothing changes until the whole file has arrived. Then the tasks that use the volume restart, and its former data is kept under another name.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return volumes.Import(cmd.Context(), dockerCLI, args[0], append(args, "-")[1], o)
		},
	}
	cmd.Flags().StringVar(&o.Node, "node", "", "Node that gets the data (default: the one with the volume, or else this manager)")
	cmd.Flags().Uint8Var(&o.Strip, "strip-components", 0, "Remove this many leading folders from each path")
	cmd.Flags().BoolVarP(&o.Yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}
