package main

import (
	"errors"
	"fmt"

	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/volumes"
)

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
