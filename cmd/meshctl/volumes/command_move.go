package volumes

import (
	"errors"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// moveCommands returns `volume move`, and the commands about operations.
func moveCommands(dockerCLI command.Cli) []*cobra.Command {
	return []*cobra.Command{moveCommand(dockerCLI), operationsCommand(dockerCLI), {
		Use: "wait OPERATION|VOLUME", Short: "Wait until a move, backup, restore or import ends", Args: cli.ExactArgs(1),
		Long: "Wait until a move, backup, restore or import ends, and fail if it does. The name of a volume stands for its newest operation.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return waitForOperation(cmd.Context(), dockerCLI, args[0])
		},
	}, {
		Use: "cancel OPERATION|VOLUME", Short: "Give up a move, backup, restore or import", Args: cli.ExactArgs(1),
		Long: "Give up a move, backup, restore or import. Tasks that it has stopped start again with the data that they had.\n" +
			"In the phase \"starting\", the new data stays the valid one, and only the wait for the tasks ends.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return cancelOperation(cmd.Context(), dockerCLI, args[0])
		},
	}}
}

func moveCommand(dockerCLI command.Cli) *cobra.Command {
	var req volumesapi.MoveRequest
	var detach bool
	cmd := &cobra.Command{
		Use: "move [OPTIONS] VOLUME --to NODE", Short: "Move a volume and its task to another node", Args: cli.ExactArgs(1),
		Long: "Move a volume and its task to another node. The data is copied while the task runs. Then the task stops, the rest is\n" +
			"copied, and the task starts there. Its other volumes move too. The move goes on if this command is interrupted.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return moveVolume(cmd.Context(), dockerCLI, args[0], req, detach)
		},
	}
	cmd.Flags().StringVar(&req.To, "to", "", "`Node` that gets the volume")
	cmd.Flags().StringVar(&req.From, "from", "", "`Node` that has the volume, if several have one of this name")
	cmd.Flags().StringVar(&req.Rate, "rate", "", "`Bytes` per second while the task runs, such as 20MB, or 0 for no limit (default: the label mesh.volume.rate)")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "Print the ID of the operation instead of waiting for it")
	return cmd
}

func operationsCommand(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "operations [OPTIONS] [VOLUME]", Short: "List current and recent moves, backups, restores and imports", Args: cli.RequiresMaxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return printOperations(cmd.Context(), dockerCLI, strings.Join(args, ""), format)
		},
	}
	cmd.Flags().StringVar(&format, "format", formatter.TableFormatKey, "Format of the output: table, json or a Go template")
	return cmd
}

// ExtendNodes adds `node drain`, and lets the commands that take a node out of the swarm name the data that stays on it.
func ExtendNodes(dockerCLI command.Cli, node, swarm *cobra.Command) {
	drain := drainCommand(dockerCLI)
	drain.ValidArgsFunction = dockercmd.SiblingCompletion(node, "inspect")
	node.AddCommand(drain)
	dockercmd.Find(node.Commands(), "update").PreRunE = func(cmd *cobra.Command, args []string) error {
		if !strings.EqualFold(cmd.Flag("availability").Value.String(), "drain") {
			return nil
		}
		return announceDrain(cmd.Context(), dockerCLI, args[0])
	}
	rm, leave := dockercmd.Find(node.Commands(), "rm"), dockercmd.Find(swarm.Commands(), "leave")
	rm.PreRun = func(cmd *cobra.Command, nodes []string) { warnOfRemoval(cmd.Context(), dockerCLI, nodes) }
	leave.PreRun = func(cmd *cobra.Command, _ []string) { warnOfLeaving(cmd.Context(), dockerCLI) }
}

func drainCommand(dockerCLI command.Cli) *cobra.Command {
	var wait bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "drain [OPTIONS] NODE", Short: "Move a node's tasks and their volumes to other nodes", Args: cli.ExactArgs(1),
		Long: "Move a node's tasks and their volumes to other nodes, by setting its availability to drain.\n" +
			"With --wait, it ends when nothing more will leave, and lists what is left. It fails if that includes a task or its data,\n" +
			"except for a member of a replicated database that is meant to stop, while a majority runs on other nodes.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if timeout < 0 || timeout > 0 && !wait {
				return errors.New("--timeout needs --wait and a positive duration")
			}
			if err := announceDrain(cmd.Context(), dockerCLI, args[0]); err != nil {
				return err
			}
			return drainNode(cmd.Context(), dockerCLI, args[0], wait, timeout)
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "Wait until the node is empty, and list what is left")
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "Stop waiting after this time; the drain goes on")
	return cmd
}

func volumeExportCommand(dockerCLI command.Cli) *cobra.Command {
	var node, file string
	cmd := &cobra.Command{
		Use: "export [OPTIONS] VOLUME", Short: "Write a volume of any node to a tar file", Args: cli.ExactArgs(1),
		Long: "Write a volume of any node to a tar file.\n" +
			"Containers that write to it are paused for a moment, as for a backup, so that the files fit together.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return exportVolume(cmd.Context(), dockerCLI, args[0], node, file)
		},
	}
	cmd.Flags().StringVar(&node, "node", "", "Node with the volume, if several have one of this name")
	cmd.Flags().StringVarP(&file, "output", "o", "-", "Write to this file instead of standard output")
	return cmd
}

func volumeImportCommand(dockerCLI command.Cli) *cobra.Command {
	var o importOptions
	cmd := &cobra.Command{
		Use: "import [OPTIONS] VOLUME [FILE|-]", Short: "Create or replace a volume on any node from a tar file",
		Args: cli.RequiresRangeArgs(1, 2),
		Long: "Create or replace a volume on any node from a tar file, which may be compressed with gzip, zstd or bzip2.\n" +
			"Nothing changes until the whole file has arrived. Then the tasks that use the volume restart, " +
			"and its former data is kept under another name.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return importVolume(cmd.Context(), dockerCLI, args[0], append(args, "-")[1], o)
		},
	}
	cmd.Flags().StringVar(&o.Node, "node", "", "Node that gets the data (default: the one with the volume, or else this manager)")
	cmd.Flags().Uint8Var(&o.Strip, "strip-components", 0, "Remove this many leading folders from each path")
	cmd.Flags().BoolVarP(&o.Yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}
