package images

import (
	"fmt"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
)

// Extend lets Docker's "image push" send an image to the cluster. Only the command line decides where an image goes, so that it is
// never published by accident.
func Extend(dockerCLI command.Cli, commands []*cobra.Command) {
	push := dockercmd.Find(dockercmd.Find(commands, "image").Commands(), "push")
	push.Short = "Send an image to the cluster, or to a registry"
	push.Long = "Send an image from this machine's Docker Engine to the cluster. Only the layers that the manager lacks are sent.\n" +
		"A name with a slash belongs to a registry: without --cluster or --from, the manager pushes its own image there, as docker does."
	toRegistry, flags := push.RunE, push.Flags()
	cluster := flags.Bool("cluster", false, "Send the image to the cluster even if its name has a slash")
	from := flags.String("from", "", "Context or address of the engine that has the image (default: an engine on this machine)")
	push.RunE = func(cmd *cobra.Command, args []string) error {
		if strings.Contains(args[0], "/") && !*cluster && !flags.Changed("from") {
			err := toRegistry(cmd, args)
			if err != nil && cmd.Context().Err() == nil {
				return fmt.Errorf("%w\nTo send the image from this machine to the cluster instead of a registry, add --cluster", err)
			}
			return err
		}
		for _, name := range []string{"all-tags", "platform"} {
			if flags.Changed(name) {
				return fmt.Errorf("--%s is only for pushes to a registry", name)
			}
		}
		quiet, _ := flags.GetBool("quiet")
		return pushImage(cmd.Context(), dockerCLI, args[0], *from, quiet)
	}
}
