package compose

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/orchestrator/label"
)

// checkPolicy returns an error if the deploy would ignore a part of the stack's network policy. A deploy never changes a network that exists.
func (r *stackConfig) checkPolicy(ctx context.Context, api client.APIClient) error {
	all := map[string]string{}
	for _, service := range services(r.config) {
		for l := range mapAt(service, "deploy", "labels") {
			all[l] = ""
		}
	}
	networks := mapAt(r.config, "networks")
	for _, key := range slices.Sorted(maps.Keys(networks)) {
		want, found := mapAt(networks, key, "labels")[label.Policy].(string)
		if !found {
			continue
		}
		all[label.Policy] = want
		name := r.networkName(key)
		existing, err := api.NetworkInspect(ctx, name, client.NetworkInspectOptions{Scope: "swarm"})
		switch has := cmp.Or(existing.Network.Labels[label.Policy], "allow"); {
		case errdefs.IsNotFound(err):
		case err != nil:
			return err
		case has != want:
			return fmt.Errorf("networks.%s.labels: the network has the default policy %q, and a deploy does not change networks; "+
				"first run: meshctl policy default --network %s %s", key, has, name, want)
		}
	}
	return rollout.RequirePolicy(ctx, api, all)
}
