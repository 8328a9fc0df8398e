package rollout

import (
	"context"
	"fmt"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Require returns an error if a manager would accept the labels of a service, but skip its pre-start steps or its network policy.
func Require(ctx context.Context, api client.NodeAPIClient, labels map[string]string) error {
	if labels[label.PreStart] != "" {
		return requireManagers(ctx, api, "pre_start and the label "+label.PreStart)
	}
	return RequirePolicy(ctx, api, labels)
}

// RequirePolicy returns an error if labels belong to network policy, and a manager would accept them without enforcing them.
func RequirePolicy(ctx context.Context, api client.NodeAPIClient, labels map[string]string) error {
	if label.OfPolicy(labels) == nil {
		return nil
	}
	return requireManagers(ctx, api, "the labels of network policy")
}

func requireManagers(ctx context.Context, api client.NodeAPIClient, features string) error {
	managers, err := api.NodeList(ctx, client.NodeListOptions{Filters: client.Filters{}.Add("role", string(swarm.NodeRoleManager))})
	for _, m := range managers.Items {
		if n := (&store.Node{Node: m}); n.Capability() < store.LevelKinds {
			return fmt.Errorf("%s need a newer meshd on all managers: upgrade %s", features, n.Hostname())
		}
	}
	return err
}
