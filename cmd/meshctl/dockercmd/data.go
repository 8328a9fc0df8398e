package dockercmd

import (
	"fmt"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// AddDataUpdates adds the commands "secret update" and "config update". there must be the CLI of all.
func AddDataUpdates(there *CLI, all []*cobra.Command) {
	for _, kind := range []string{"secret", "config"} {
		group := Find(all, kind)
		names := SiblingCompletion(group, "inspect")
		cmd := &cobra.Command{
			Use:   "update [OPTIONS] NAME file|-",
			Short: "Change the data of a " + kind + ", and update the services that use it",
			Args:  cli.ExactArgs(2),
			RunE:  func(cmd *cobra.Command, args []string) error { return updateData(cmd, there, kind, args[0], args[1]) },
			ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
				if len(args) > 0 {
					return nil, cobra.ShellCompDirectiveDefault
				}
				return names(cmd, args, typed)
			},
		}
		cmd.Flags().BoolP("detach", "d", false, "Exit immediately instead of waiting for the services to converge")
		cmd.Flags().BoolP("quiet", "q", false, "Suppress progress output")
		AwaitResult(there, cmd)
		group.AddCommand(cmd)
	}
}

// updateData sends the content of a file, and records the services for AwaitResult.
func updateData(cmd *cobra.Command, there *CLI, kind, name, file string) (err error) {
	if name == "" || strings.Contains(name, "/") {
		return fmt.Errorf("%q is not the name of a %s", name, kind)
	}
	var want report.NewData
	if file == "-" {
		want.Data, err = input.ReadAtMost(there.In(), "standard input", input.MaxFile)
	} else {
		want.Data, err = input.ReadFile(file)
	}
	if err != nil {
		return err
	}
	update := report.UpdateSecretData
	if kind == "config" {
		update = report.UpdateConfigData
	}
	result, err := update.For(name).Call(cmd.Context(), meshapi.New(there.Client()), want)
	if err != nil {
		return err
	}
	if result.Changed {
		fmt.Fprintf(there.Out(), "Updated %s %s\n", kind, terminal.Printable(name))
	} else {
		fmt.Fprintf(there.Out(), "The %s %s already has this data\n", kind, terminal.Printable(name))
	}
	for _, warning := range result.Warnings {
		fmt.Fprintln(there.Err(), "Warning: "+terminal.Printable(warning))
	}
	for _, id := range result.Services {
		there.API.(*deployClient).record(cmd.Context(), id, swarm.ServiceSpec{Annotations: swarm.Annotations{Name: id}}, false)
	}
	return nil
}
