package compose

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/report"
)

// BuildOptions are the flags of "compose build".
type BuildOptions struct {
	Args                           []string
	NoCache, Pull, WithDeps, Quiet bool
}

// Build builds the images of services, and records them in the cluster for the next deploy.
func (o *Options) Build(ctx context.Context, cli command.Cli, services []string, b BuildOptions) error {
	p, err := o.load(ctx, services)
	if err != nil {
		return err
	}
	dependencies := types.IgnoreDependencies
	if b.WithDeps {
		dependencies = types.IncludeDependencies
	}
	chosen, err := p.WithSelectedServices(services, dependencies)
	if err != nil {
		return err
	}
	if _, err := Pinned(ctx, cli.Client(), p.Name+"_any"); errdefs.IsNotFound(err) { // "up" would not find the images
		return meshapi.Explain(err)
	}
	stack := o.source.newStackConfig()
	defer stack.close()
	stack.config = map[string]any{}
	for name, s := range p.Services {
		if s.Build != nil {
			child(child(stack.config, "services"), name)["image"] = cmp.Or(s.Image, stack.defaultImage(name))
			s.Build.NoCache, s.Build.Pull = s.Build.NoCache || b.NoCache, s.Build.Pull || b.Pull
			s.Build.Args = types.MappingWithEquals{}.OverrideBy(s.Build.Args).OverrideBy(types.NewMappingWithEquals(b.Args).Resolve(p.Environment.Resolve))
			s.DependsOn = chosen.Services[name].DependsOn // so that no others are built
			p.Services[name] = s
		}
	}
	build := &stackBuild{cli: cli, stack: stack, quiet: b.Quiet}
	if build.builds, err = stack.planBuildsOf(p, slices.Sorted(slices.Values(chosen.ServicesWithBuild()))); err != nil {
		return o.source.addLocation(err)
	}
	if stack.printNotes(cli.Err()); len(build.builds) == 0 {
		fmt.Fprintln(cli.Err(), "Warning: no services to build")
	}
	_, err = build.run(ctx, nil)
	return err
}

// Pinned returns the reference of the image that the cluster has last got under a name, or "" if there is none.
func Pinned(ctx context.Context, api client.APIClient, name string) (ref string, _ error) {
	err := meshapi.New(api).Get(ctx, report.PinPath, url.Values{"name": {name}}, &ref)
	return ref, err
}
