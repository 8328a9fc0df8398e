package compose

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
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
	for name, s := range p.Services {
		if s.Build != nil {
			s.Build.NoCache, s.Build.Pull = s.Build.NoCache || b.NoCache, s.Build.Pull || b.Pull
			s.Build.Args = types.MappingWithEquals{}.OverrideBy(s.Build.Args).OverrideBy(types.NewMappingWithEquals(b.Args).Resolve(p.Environment.Resolve))
			s.DependsOn = chosen.Services[name].DependsOn // so that no others are built
			p.Services[name] = s
		}
	}
	build := &stackBuild{cli: cli, source: o.source, project: p, quiet: b.Quiet}
	if err := build.plan(slices.Sorted(slices.Values(chosen.ServicesWithBuild()))); err != nil {
		return o.Locate(err)
	}
	o.PrintNotes(cli.Err(), translate.WithoutEffect(build.ignored))
	if len(build.builds) == 0 {
		fmt.Fprintln(cli.Err(), "Warning: no services to build")
		return nil
	}
	_, err = build.buildAndPin(ctx)
	return err
}

// DeployBuilds selects the builds for a deploy of Stack.
type DeployBuilds struct {
	Stack stacks.Specs
	// Services lists those whose images are built.
	Services []string
	// Existing has the images that need no build, with their digests, by name.
	Existing                      map[string]string
	NoBuild, Quiet, DryRun, Prune bool
}

// BuildForDeploy builds images, and returns them with the existing ones. A dry run only names them.
func (o *Options) BuildForDeploy(ctx context.Context, cli command.Cli, p *types.Project, d DeployBuilds) (map[string]string, error) {
	b := &stackBuild{cli: cli, source: o.source, project: p, quiet: d.Quiet, existing: d.Existing, nameOnly: d.DryRun}
	if err := b.plan(d.Services); err != nil {
		return nil, o.Locate(err)
	}
	o.source.printNotes(cli.Err(), translate.WithoutEffect(b.ignored))
	b.builds = slices.DeleteFunc(b.builds, func(one plannedBuild) bool {
		return b.existing[one.name] != "" && !slices.ContainsFunc(d.Services, func(name string) bool {
			return b.imageOf(name) == one.name || slices.Contains(basesOf(p.Services[name]), one.service)
		})
	})
	for _, one := range b.builds {
		delete(b.existing, one.name)
	}
	if !d.NoBuild && !d.Quiet {
		b.skipped = slices.DeleteFunc(p.ServicesWithBuild(), func(name string) bool { return b.existing[b.imageOf(name)] == "" })
	}
	return b.run(ctx, d.Stack, d.Prune)
}

// Pinned returns the reference of the image that the cluster has last got under a name, or "" if there is none.
func Pinned(ctx context.Context, api client.APIClient, name string) (string, error) {
	return imagesapi.Pinned.Query(url.Values{"name": {name}}).Do(ctx, meshapi.New(api))
}
