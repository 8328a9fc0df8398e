package main

import (
	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/volumes"
)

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
