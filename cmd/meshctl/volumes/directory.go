package volumes

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// ReplacesDirectory returns a sentence that names the directory into which new data for a volume goes, or "" if the volume is a plain one.
func ReplacesDirectory(ctx context.Context, dockerCLI command.Cli, name, nodeID, hostname string) string {
	options := optionsOf(ctx, dockerCLI, name, nodeID)
	if !strings.Contains(options["o"], "bind") {
		return ""
	}
	return terminal.Printable(fmt.Sprintf("This replaces all files in the directory %s on %s.", options["device"], hostname))
}

// optionsOf returns the driver options that a volume has on a node. If the node does not tell, they are those of a service that mounts it.
func optionsOf(ctx context.Context, dockerCLI command.Cli, name, nodeID string) map[string]string {
	if engine, err := meshapi.NodeClient(dockerCLI.Client(), nodeID); err == nil {
		defer engine.Close()
		if found, err := engine.VolumeInspect(ctx, name, client.VolumeInspectOptions{}); err == nil {
			return found.Volume.Options
		}
	}
	services, _ := dockerCLI.Client().ServiceList(ctx, client.ServiceListOptions{}) // the manager has just responded
	for _, s := range services.Items {
		for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
			if o := m.VolumeOptions; m.Source == name && o != nil && o.DriverConfig != nil {
				return o.DriverConfig.Options
			}
		}
	}
	return nil
}
