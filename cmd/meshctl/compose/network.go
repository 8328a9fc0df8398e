package compose

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// networkName returns the name in the cluster of a network of the file.
func (r *stackConfig) networkName(key string) string {
	name, _ := mapAt(r.config, "networks", key)["name"].(string)
	return cmp.Or(name, r.source.stack+"_"+key)
}

// warnOfOptions names the options of the file that an existing network lacks. A deploy never changes a network.
func (r *stackConfig) warnOfOptions(ctx context.Context, api client.APIClient, w io.Writer) {
	for _, key := range slices.Sorted(maps.Keys(mapAt(r.config, "networks"))) {
		options := mapAt(r.config, "networks", key, "driver_opts")
		if len(options) == 0 {
			continue
		}
		existing, err := api.NetworkInspect(ctx, r.networkName(key), client.NetworkInspectOptions{Scope: "swarm"})
		if err != nil {
			continue // the deploy creates it, or reports the error
		}
		for _, option := range slices.Sorted(maps.Keys(options)) {
			want := fmt.Sprint(options[option])
			if has, found := existing.Network.Options[option]; !found || has != want {
				fmt.Fprintf(w, "Warning: network %s exists without the option %q, and a deploy does not change it: use a network with another name\n",
					terminal.Printable(existing.Network.Name), option+"="+want)
			}
		}
	}
}
