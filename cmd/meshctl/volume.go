package main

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
	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/meshd/report"
)

// extendVolume adds the cluster's view of volumes to Docker's commands, which see only one node.
func extendVolume(dockerCLI command.Cli, commands []*cobra.Command) {
	volume := dockercmd.Find(commands, "volume")
	volume.AddCommand(targetCommand(dockerCLI), volumeCheckCommand(dockerCLI), volumeForgetCommand(dockerCLI), volumeAcceptCommand(dockerCLI))
	volume.AddCommand(releaseCommand(dockerCLI), volumeExportCommand(dockerCLI), volumeImportCommand(dockerCLI))
	volume.AddCommand(volumeBackupCommand(dockerCLI), volumeBackupsCommand(dockerCLI), volumeRestoreCommand(dockerCLI))
	volume.AddCommand(moveCommands(dockerCLI)...)
	for _, name := range []string{"backup", "backups", "cancel", "check", "export", "forget", "move", "operations", "release", "restore", "wait"} {
		dockercmd.Find(volume.Commands(), name).ValidArgsFunction = completeVolumes(dockerCLI)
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
		var list []report.Volume
		if err := meshapi.New(dockerCLI.Client()).Get(cmd.Context(), "/mesh/volumes", query, &list); err != nil {
			return err
		}
		return volumes.Print(dockerCLI, cmp.Or(format, formatter.TableFormatKey), list)
	}
}

// completeVolumes completes the first argument with the volumes of all nodes.
func completeVolumes(dockerCLI command.Cli) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		var list []report.Volume
		if len(args) == 0 && meshapi.New(dockerCLI.Client()).Get(cmd.Context(), "/mesh/volumes", nil, &list) != nil {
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
			return volumes.Release(cmd.Context(), dockerCLI, args[0], node, yes)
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
			if err := volumes.CheckHere(rm.Context(), dockerCLI, name); err != nil {
				return err
			}
			return here(rm, []string{name})
		}
		err := volumes.RemoveOn(rm.Context(), dockerCLI, *node, name, rm.Flag("force").Value.String() == "true")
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
