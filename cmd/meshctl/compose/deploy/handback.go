package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/label"
)

// HandBack lets Docker Compose run a project that has run in place, unless it still has services. With discard, Compose gets no containers.
func HandBack(ctx context.Context, stack projects.Stack, discard bool) error {
	if left, err := stack.Services(ctx); err != nil || len(left) > 0 {
		return err
	}
	all, err := inventory(ctx, stack.CLI, composeapi.InventoryRequest{Project: stack.Name})
	for _, s := range all {
		if s.Error != "" && !discard {
			fmt.Fprintln(stack.CLI.Err(), terminal.Printable("Note: if the project has run in place on node "+s.Hostname+", Docker Compose stays locked out there: "+s.Error))
		}
		if discard && slices.ContainsFunc(s.Containers, func(c composeapi.Container) bool { return c.Running }) {
			return fmt.Errorf("project %s runs under Docker Compose on node %s, with its volumes", stack.Name, s.Hostname)
		}
		if !s.Taken && (!discard || !s.Ran) {
			continue
		}
		copies, err := listVolumes(ctx, stack.CLI)
		if err != nil {
			return err
		}
		away := slices.DeleteFunc(copies, func(v volumesapi.Volume) bool {
			return discard || v.NodeID == s.NodeID || v.Remote || !slices.ContainsFunc(v.Removed, func(owner string) bool { return strings.HasPrefix(owner, stack.Name+"_") })
		})
		for _, v := range away {
			fmt.Fprintln(stack.CLI.Err(), terminal.Printable(fmt.Sprintf(`Warning: Docker Compose stays locked out, because volume %s is on node %s: `+
				`run "meshctl volume move %[1]s --to %[3]s", and then this command again`, v.Name, v.Hostname, s.Hostname)))
		}
		if len(away) > 0 {
			continue
		}
		move := composeapi.Move{Project: stack.Name, Node: s.NodeID, Discard: discard}
		if _, err := composeapi.Return.Call(ctx, meshapi.New(stack.CLI.Client()), move); err != nil {
			return fmt.Errorf("give the project back to Docker Compose on node %s: %w", s.Hostname, err)
		}
		if s.Taken {
			fmt.Fprintln(stack.CLI.Err(), terminal.Printable("Docker Compose can run the project on node "+s.Hostname+" again."))
		}
	}
	return err
}

// WarnOfUndeclaredData names the volumes of databases in place that Compose would not give a new container, since no image declares them.
func WarnOfUndeclaredData(stack projects.Stack, services []swarm.Service) {
	for _, s := range services {
		var image composeapi.Image
		if json.Unmarshal([]byte(s.Spec.Labels[label.ImageFacts]), &image) != nil || image.Data == "" || s.Spec.Labels[label.InPlace] == "" {
			continue
		}
		for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
			if volume, kept := strings.CutSuffix(m.Source, translate.Slot); kept && !slices.Contains(image.Volumes, m.Target) {
				fmt.Fprintln(stack.CLI.Err(), terminal.Printable(fmt.Sprintf("Warning: Docker Compose may start %s without its data. "+
					"Before you go back to it, mount the external volume %s1 at %s", stacks.ShortName(stack.Name, s.Spec), volume, m.Target)))
			}
		}
	}
}
