package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// Swarm holds the objects of a cluster, as returned by its API.
type Swarm struct {
	Nodes    []swarm.Node
	Services []swarm.Service
	Tasks    []swarm.Task
	Networks []network.Summary
	Secrets  []swarm.Secret
	Configs  []swarm.Config
}

// Read gets a swarm from the API of a manager.
func Read(ctx context.Context, api client.APIClient) (Swarm, error) {
	var s Swarm
	var errs []error
	nodes, err := api.NodeList(ctx, client.NodeListOptions{})
	s.Nodes, errs = nodes.Items, append(errs, err)
	services, err := api.ServiceList(ctx, client.ServiceListOptions{Status: true})
	s.Services, errs = services.Items, append(errs, err)
	tasks, err := api.TaskList(ctx, client.TaskListOptions{})
	s.Tasks, errs = tasks.Items, append(errs, err)
	networks, err := api.NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("scope", "swarm")})
	s.Networks, errs = networks.Items, append(errs, err)
	secrets, err := api.SecretList(ctx, client.SecretListOptions{})
	s.Secrets, errs = secrets.Items, append(errs, err)
	configs, err := api.ConfigList(ctx, client.ConfigListOptions{})
	s.Configs, errs = configs.Items, append(errs, err)
	return s, errors.Join(errs...)
}

// CheckDifferent returns an error unless from and to are managers of two different clusters.
func CheckDifferent(ctx context.Context, from, to client.APIClient) error {
	fromRoot, err := rootOf(ctx, from)
	if err != nil {
		return fmt.Errorf("the Docker swarm to import from: %w", err)
	}
	toRoot, err := rootOf(ctx, to)
	if err != nil {
		return fmt.Errorf("the cluster to import to: %w", err)
	}
	if fromRoot == toRoot {
		return errors.New("--from points to this cluster itself: name the socket of the Docker Engine (after \"meshctl setup --docker-socket\": unix:///run/docker-engine.sock)")
	}
	return nil
}

// rootOf returns the CA of a cluster. Its ID does not tell it from the swarm that it has begun to import.
func rootOf(ctx context.Context, api client.APIClient) (string, error) {
	info, err := api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return "", err
	}
	if s := info.Info.Swarm; !s.ControlAvailable || s.Cluster == nil {
		return "", fmt.Errorf("%s is no manager of a swarm (state: %s)", info.Info.Name, s.LocalNodeState)
	}
	return info.Info.Swarm.Cluster.TLSInfo.TrustRoot, nil
}

// stackOf returns the stack of an object by its labels, or "".
func stackOf(labels map[string]string) string { return labels["com.docker.stack.namespace"] }
