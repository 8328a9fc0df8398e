package dockercmd

import (
	"slices"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/opts"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

// RemoveByID lets Docker's `service update` accept IDs in --secret-rm and --config-rm. Docker's
// command only compares names, and silently ignores IDs.
func RemoveByID(dockerCLI command.Cli, update *cobra.Command) {
	run := update.RunE
	update.RunE = func(cmd *cobra.Command, args []string) error {
		flags := cmd.Flags()
		if !flags.Changed("secret-rm") && !flags.Changed("config-rm") {
			return run(cmd, args)
		}
		found, err := dockerCLI.Client().ServiceInspect(cmd.Context(), args[0], client.ServiceInspectOptions{})
		if err != nil {
			return err
		}
		for flag, names := range namesByID(found.Service.Spec.TaskTemplate.ContainerSpec) {
			given, ok := flags.Lookup(flag).Value.(*opts.ListOpts)
			if !ok {
				continue
			}
			for _, id := range slices.Clone(given.GetSlice()) {
				if name := names[id]; name != "" {
					if err := flags.Set(flag, name); err != nil {
						return err
					}
				}
			}
		}
		return run(cmd, args)
	}
}

// namesByID returns the names of a container's secrets and configs by ID, for each of the two
// flags.
func namesByID(c *swarm.ContainerSpec) map[string]map[string]string {
	secrets, configs := map[string]string{}, map[string]string{}
	if c != nil {
		for _, ref := range c.Secrets {
			secrets[ref.SecretID] = ref.SecretName
		}
		for _, ref := range c.Configs {
			configs[ref.ConfigID] = ref.ConfigName
		}
	}
	return map[string]map[string]string{"secret-rm": secrets, "config-rm": configs}
}
