package images

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/context/docker"
	"github.com/docker/cli/cli/flags"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/connect"
)

// source is an engine with the image to push.
type source struct {
	client.APIClient
	address string // or the name of a context
	imageID string
}

// findSource returns the engine from, or if that is empty, the first engine of this machine that has an image.
func findSource(ctx context.Context, cli command.Cli, image, from string) (*source, error) {
	engines := []string{from}
	if from == "" {
		engines = localEngines(cli)
	}
	var reasons []string // not wrapped: meshctl would take a failed connection for one to meshd
	for _, address := range engines {
		s, err := openSource(ctx, cli, image, address)
		if err == nil {
			return s, nil
		}
		reasons = append(reasons, fmt.Sprintf("cannot read %s from %s: %v", image, address, err))
	}
	return nil, errors.New(strings.Join(reasons, "\n") + "\nBuild the image there, or name another engine with --from")
}

// localEngines returns the addresses at which this machine may have an engine. The current context and DOCKER_HOST lead to the cluster.
// Docker Desktop, Colima and rootless engines add contexts of their own.
func localEngines(cli command.Cli) (addresses []string) {
	contexts, _ := cli.ContextStore().List() // the default address remains
	for _, c := range contexts {
		endpoint, _ := docker.EndpointFromContext(c)
		local := strings.HasPrefix(endpoint.Host, "unix://") || strings.HasPrefix(endpoint.Host, "npipe://")
		if local && c.Name != command.DefaultContextName && !connect.IsMeshd(cli, c.Name) {
			addresses = append(addresses, endpoint.Host)
		}
	}
	return append(addresses, client.DefaultDockerHost)
}

func openSource(ctx context.Context, cli command.Cli, image, address string) (*source, error) {
	if address == command.DefaultContextName {
		address = client.DefaultDockerHost // not DOCKER_HOST
	}
	options := &flags.ClientOptions{Context: address}
	if strings.Contains(address, "://") {
		options = &flags.ClientOptions{Hosts: []string{address}}
	}
	engine, err := command.NewAPIClientFromFlags(options, cli.ConfigFile())
	if err != nil {
		return nil, err
	}
	found, err := engine.ImageInspect(ctx, image)
	if err != nil {
		engine.Close()
		return nil, err
	}
	return &source{engine, address, found.ID}, nil
}
