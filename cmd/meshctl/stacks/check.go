package stacks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// Check returns an error if the cluster lacks a network, or would accept a part of the stack and ignore it.
func (s Specs) Check(ctx context.Context, api client.APIClient) error {
	for _, key := range sorted(s.Networks) {
		if err := cmp.Or(s.checkExternal(ctx, api, key), s.checkExisting(ctx, api, key), s.checkHostPorts(ctx, api, key)); err != nil {
			return err
		}
	}
	return nil
}

func (s Specs) checkExternal(ctx context.Context, api client.APIClient, key string) error {
	n := s.Networks[key]
	if !n.External || !container.NetworkMode(n.Name).IsUserDefined() {
		return nil
	}
	switch found, err := api.NetworkInspect(ctx, n.Name, client.NetworkInspectOptions{}); {
	case errdefs.IsNotFound(err):
		return fmt.Errorf(`network %q is declared as external, but could not be found: run "meshctl network create -d overlay" first`, n.Name)
	case err == nil && found.Network.Scope != "swarm":
		return fmt.Errorf(`network %q is declared as external, but it is not in the right scope: %q instead of "swarm"`,
			n.Name, found.Network.Scope)
	default:
		return err
	}
}

// checkExisting refuses another default policy for a network that exists, and a restriction that it lacks.
func (s Specs) checkExisting(ctx context.Context, api client.APIClient, key string) error {
	n := s.Networks[key]
	want, hasPolicy := n.Labels[label.Policy]
	restricting := slices.DeleteFunc(sorted(n.Options), func(o string) bool { return label.UnmetRestriction(o, n.Options[o]) == "" })
	if !hasPolicy && !n.Internal && !encrypted(n.Options) && len(restricting) == 0 {
		return nil
	}
	found, err := api.NetworkInspect(ctx, n.Name, client.NetworkInspectOptions{Scope: "swarm"})
	const unchanged = "and a deploy does not change networks; give it another name in the file, or take the stack down first"
	switch existing, has := found.Network, cmp.Or(found.Network.Labels[label.Policy], "allow"); {
	case errdefs.IsNotFound(err):
		return nil
	case err != nil:
		return err
	case hasPolicy && has != want:
		return fmt.Errorf("networks.%s.labels: the network has the default policy %q, and a deploy does not change networks; "+
			"first run: meshctl policy default --network %s %s", key, has, n.Name, want)
	case n.Internal && !existing.Internal:
		return fmt.Errorf("networks.%s.internal: network %s is not internal, %s", key, n.Name, unchanged)
	case encrypted(n.Options) && !encrypted(existing.Options):
		return fmt.Errorf("networks.%s.driver_opts: network %s is not encrypted, and a deploy does not change networks; "+
			"first run: meshctl network encrypt %[2]s", key, n.Name)
	}
	for _, option := range restricting {
		if found.Network.Options[option] != n.Options[option] {
			return fmt.Errorf("networks.%s.driver_opts: network %s exists without the option %s, %s", key, n.Name, option, unchanged)
		}
	}
	return nil
}

// encrypted reports whether the driver options of a network ask for encryption.
func encrypted(options map[string]string) bool {
	value, found := options["encrypted"]
	on, err := strconv.ParseBool(value)
	return found && (on || err != nil)
}

// checkHostPorts refuses a restricted port in mode host on a network of the engine. The engine would publish it on all addresses.
func (s Specs) checkHostPorts(ctx context.Context, api client.APIClient, key string) error {
	n := s.Networks[key]
	for name, service := range s.Services {
		if !service.BoundOnHost || !slices.ContainsFunc(service.TaskTemplate.Networks, n.isTarget) {
			continue
		}
		if found, err := api.NetworkInspect(ctx, n.Name, client.NetworkInspectOptions{}); err == nil {
			n.Driver = found.Network.Driver
		}
		if n.Driver != "" && n.Driver != "overlay" {
			return fmt.Errorf("services.%s.ports: a port in mode host cannot have an address on the %s network %s; use an overlay network",
				name, n.Driver, key)
		}
	}
	return nil
}

func (n Network) isTarget(a swarm.NetworkAttachmentConfig) bool { return a.Target == n.Name }

// CheckGrants returns one error with all that the user may not deploy. check has all but the services. It returns nil if the manager
// cannot tell, because the deploy is checked anyway.
func (s Specs) CheckGrants(ctx context.Context, api client.APIClient, check report.StackCheck) error {
	for _, name := range sorted(s.Services) {
		spec := s.Services[name].ServiceSpec
		for _, n := range s.Networks {
			if !n.External { // it may not exist yet
				spec.TaskTemplate.Networks = slices.DeleteFunc(slices.Clone(spec.TaskTemplate.Networks), n.isTarget)
			}
		}
		check.Services = append(check.Services, spec)
	}
	checked, err := report.CheckStack.For(s.Name).Call(ctx, meshapi.New(api), check)
	if err != nil || checked.Refusal == "" {
		return nil //nolint:nilerr // the deploy reports the error
	}
	return errdefs.ErrPermissionDenied.WithMessage(checked.Refusal)
}
