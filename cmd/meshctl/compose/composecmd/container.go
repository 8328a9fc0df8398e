package composecmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
)

func (c composeStack) port() *cobra.Command {
	cmd := &cobra.Command{Use: "port [OPTIONS] SERVICE PRIVATE_PORT", Short: "Print where a port is published", Args: cli.ExactArgs(2)}
	index, protocol := cmd.Flags().Int("index", 0, "Number of the replica"), cmd.Flags().String("protocol", "tcp", `"tcp" or "udp"`)
	return c.with(cmd, func(ctx context.Context, s projects.Stack, args []string) error {
		return s.Port(ctx, args[0], args[1]+"/"+strings.ToLower(*protocol), *index)
	})
}

func (c composeStack) cp() *cobra.Command {
	cmd := &cobra.Command{Use: "cp [OPTIONS] [SERVICE:]SOURCE [SERVICE:]TARGET", Short: "Copy files from the first replica of a service, or to all", Args: cli.ExactArgs(2)}
	index := cmd.Flags().Int("index", 0, "Number of the replica")
	archive, follow := cmd.Flags().BoolP("archive", "a", false, "Copy the owners too"), cmd.Flags().BoolP("follow-link", "L", false, "Follow a link in SOURCE")
	return c.with(cmd, func(ctx context.Context, s projects.Stack, args []string) error {
		if inService(args[0]) == inService(args[1]) {
			return errors.New("exactly one of the paths must begin with SERVICE and a colon")
		}
		side := slices.IndexFunc(args, inService)
		name, file, _ := strings.Cut(args[side], ":")
		_, tasks, err := s.Containers(ctx, name, *index)
		switch {
		case err != nil:
			return err
		case side == 0:
			tasks = tasks[:1]
		case args[0] == "-" && len(tasks) > 1:
			return errors.New("the standard input can go to only one replica: add --index")
		case !meshapi.HasProcess(tasks[0]) && !inVolume(tasks[0], file):
			return fmt.Errorf("%s is in no volume, and service %s gets a new container when it starts: start it first", file, name)
		}
		there := &dockercmd.CLI{Cli: c.cli}
		cp := dockercmd.Find(dockercmd.All(there), "cp")
		cp.SetContext(ctx)
		err = cp.ParseFlags([]string{fmt.Sprint("--archive=", *archive), fmt.Sprint("--follow-link=", *follow)})
		for i := 0; i < len(tasks) && err == nil; i++ {
			args[side] = tasks[i].Status.ContainerStatus.ContainerID + ":" + file
			if there.API, err = meshapi.NodeClient(c.cli.Client(), tasks[i].NodeID); err == nil {
				err = errors.Join(cp.RunE(cp, args), there.API.Close())
			}
		}
		return err
	})
}

func inService(arg string) bool {
	return strings.Contains(arg, ":") && !filepath.IsAbs(arg) && !strings.HasPrefix(arg, ".")
}

func inVolume(t swarm.Task, file string) bool {
	return slices.ContainsFunc(t.Spec.ContainerSpec.Mounts, func(m mount.Mount) bool {
		return m.Source != "" && strings.HasPrefix(path.Join("/", file)+"/", path.Clean(m.Target)+"/")
	})
}
