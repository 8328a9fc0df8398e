package volumes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// OnNode calls fn with a client that can inspect and remove the volumes of a node.
func OnNode(dockerCLI command.Cli, node string, fn func(client.APIClient) error) error {
	engine, err := meshapi.NodeClient(dockerCLI.Client(), node)
	if err != nil {
		return err
	}
	defer engine.Close()
	return fn(engine)
}

// RemoveOn removes a volume on a node, so that the cluster forgets it. With force, the volume need not exist.
func RemoveOn(ctx context.Context, dockerCLI command.Cli, node, name string, force bool) error {
	return OnNode(dockerCLI, node, func(engine client.APIClient) error {
		_, err := engine.VolumeRemove(ctx, name, client.VolumeRemoveOptions{Force: force})
		return err
	})
}

// checkHere returns an error if only other nodes than the connected one have a volume. Workers and managers without a leader cannot tell.
func checkHere(ctx context.Context, dockerCLI command.Cli, name string) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	api := dockerCLI.Client()
	if _, err := api.VolumeInspect(ctx, name, client.VolumeInspectOptions{}); !errdefs.IsNotFound(err) {
		return nil
	}
	copies, err := volumesapi.List.Do(ctx, meshapi.New(api))
	if err != nil {
		return nil //nolint:nilerr // this node cannot tell
	}
	copies = slices.DeleteFunc(copies, func(v volumesapi.Volume) bool { return v.Name != name })
	info, err := api.Info(ctx, client.InfoOptions{})
	if err != nil || len(copies) == 0 ||
		slices.ContainsFunc(copies, func(v volumesapi.Volume) bool { return v.NodeID == info.Info.Swarm.NodeID }) {
		return err
	}
	return fmt.Errorf(`volume %s is on node %s, not on this one: use "meshctl volume rm --node %[2]s %[1]s"`, name, copies[0].Hostname)
}
