package volumes

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// Extend adds the cluster's view of volumes to Docker's commands, which see only one node.
func Extend(dockerCLI command.Cli, commands []*cobra.Command) {
	volume := dockercmd.Find(commands, "volume")
	volume.AddCommand(releaseCommand(dockerCLI), volumeExportCommand(dockerCLI), volumeImportCommand(dockerCLI))
	volume.AddCommand(moveCommands(dockerCLI)...)
	for _, name := range []string{"cancel", "export", "move", "operations", "release", "wait"} {
		dockercmd.Find(volume.Commands(), name).ValidArgsFunction = CompleteVolumes(dockerCLI)
	}
	extendVolumeRemove(dockerCLI, dockercmd.Find(volume.Commands(), "rm"))
	ls := dockercmd.Find(volume.Commands(), "ls")
	run := ls.RunE
	all := ls.Flags().Bool("all-nodes", false, "List the named volumes of all nodes, with their sizes and services; not with --filter")
	ls.MarkFlagsMutuallyExclusive("all-nodes", "filter")
	ls.MarkFlagsMutuallyExclusive("all-nodes", "cluster")
	ls.RunE = func(cmd *cobra.Command, args []string) error {
		if !*all {
			return run(cmd, args)
		}
		format, query := cmd.Flag("format").Value.String(), url.Values{"size": {"1"}}
		if format == "" && cmd.Flag("quiet").Value.String() == "true" {
			format, query = "{{.Name}}", nil
		}
		list, err := volumesapi.List.Query(query).Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
		if err != nil {
			return err
		}
		return printVolumes(dockerCLI, cmp.Or(format, formatter.TableFormatKey), list)
	}
}

// CompleteVolumes completes the first argument with the volumes of all nodes.
func CompleteVolumes(dockerCLI command.Cli) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		list, err := volumesapi.List.Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		for _, v := range list {
			names = append(names, v.Name)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func releaseCommand(dockerCLI command.Cli) *cobra.Command {
	var node string
	var yes bool
	cmd := &cobra.Command{
		Use: "release [OPTIONS] VOLUME", Short: "Let a task start without the data in its volume", Args: cli.ExactArgs(1),
		Long: "Let a task that waits for its volume, or for the node with it, start with an empty volume.\n" +
			"The data stays on the old node. If another node has a volume of the same name, the task uses that one.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return releaseVolume(cmd.Context(), dockerCLI, args[0], node, yes)
		},
	}
	cmd.Flags().StringVar(&node, "node", "", "Release only the copy on this node")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}

// extendVolumeRemove adds --node to Docker's `volume rm`.
func extendVolumeRemove(dockerCLI command.Cli, rm *cobra.Command) {
	here, node := rm.RunE, rm.Flags().String("node", "", "Remove the volumes on this node instead of the connected one")
	remove := func(name string) error {
		if *node == "" {
			if err := checkHere(rm.Context(), dockerCLI, name); err != nil {
				return err
			}
			return here(rm, []string{name})
		}
		err := RemoveOn(rm.Context(), dockerCLI, *node, name, rm.Flag("force").Value.String() == "true")
		if err == nil {
			fmt.Fprintln(dockerCLI.Out(), name)
		}
		return err
	}
	rm.RunE = func(_ *cobra.Command, names []string) (err error) {
		if *node == "" && rm.Flags().Changed("node") {
			return errors.New("--node is empty")
		}
		for _, name := range names {
			err = errors.Join(err, remove(name))
		}
		return err
	}
}
