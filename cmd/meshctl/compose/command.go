package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
)

// Command returns Docker's `stack` with our own `deploy` and `config`, which keep Docker's flags.
func Command(cli command.Cli) *cobra.Command {
	stack := dockercmd.Find(dockercmd.All(cli), "stack")
	deploy, config := dockercmd.Find(stack.Commands(), "deploy"), dockercmd.Find(stack.Commands(), "config")
	deploy.Flags().Bool("build", false, "Build the images of services that have a build section, on the manager; implies --detach=false")
	dockercmd.AddTimeoutFlag(deploy)
	deploy.RunE = func(cmd *cobra.Command, args []string) error {
		d := &stackDeploy{cli: cli, source: sourceOf(cmd, args[0])}
		if err := d.readFlags(cmd); err != nil {
			return err
		}
		return d.run(cmd.Context())
	}
	config.RunE = func(cmd *cobra.Command, _ []string) error { return sourceOf(cmd, "").print(cmd.Context(), cli) }
	return stack
}

func sourceOf(cmd *cobra.Command, stack string) *composeSource {
	names, _ := cmd.Flags().GetStringSlice("compose-file") // both commands have it
	return &composeSource{names: names, stack: stack, raw: dockercmd.IsSet(cmd, "skip-interpolation")}
}

// print writes the stack as `docker stack config` does, but with its dollar signs escaped for a deploy of the output.
func (s *composeSource) print(ctx context.Context, cli command.Cli) error {
	stack, err := s.load(ctx, cli.In())
	if err != nil {
		return err
	}
	s.warn(cli.Err(), stack.Ignored)
	text, err := readableYAML(stack.Config, !s.raw)
	if err == nil {
		_, err = io.WriteString(cli.Out(), text)
	}
	return err
}

// stackDeploy is one call of `stack deploy`.
type stackDeploy struct {
	stacks.Options
	cli                command.Cli
	source             *composeSource
	timeout            time.Duration
	build, quiet, wait bool
	// detached is set if the user has asked not to wait.
	detached bool
}

func (d *stackDeploy) readFlags(cmd *cobra.Command) (err error) {
	is := func(flag string) bool { return dockercmd.IsSet(cmd, flag) }
	d.Prune, d.DryRun, d.Resolve = is("prune"), is("dry-run"), cmd.Flag("resolve-image").Value.String()
	d.build, d.quiet, d.detached = is("build"), is("quiet"), is("detach") && cmd.Flags().Changed("detach")
	d.wait = !d.detached && (!is("detach") || d.build || cmd.Flags().Changed("timeout"))
	if is("with-registry-auth") {
		d.Login = func(image string) (string, error) {
			return command.RetrieveAuthTokenFromImage(d.cli.ConfigFile(), image)
		}
	}
	if strings.Trim(d.source.stack, "'\" \t\r\n") == "" {
		return fmt.Errorf("invalid stack name: %q", d.source.stack)
	}
	if !slices.Contains([]string{stacks.ResolveAlways, stacks.ResolveChanged, stacks.ResolveNever}, d.Resolve) {
		return fmt.Errorf("invalid option %s for flag --resolve-image", d.Resolve)
	}
	d.timeout, err = dockercmd.Timeout(cmd)
	return err
}

func (d *stackDeploy) run(ctx context.Context) error {
	stack, err := d.source.load(ctx, d.cli.In())
	if err != nil {
		return err
	}
	converted, err := d.convert(ctx, stack)
	if err != nil {
		return err
	}
	result, err := stacks.Apply(ctx, d.cli, converted, d.Options)
	switch {
	case err != nil:
		return d.source.addLocation(err)
	case d.DryRun:
		return stacks.ShowDryRun(d.cli, result.Plan)
	case d.detached:
		return nil
	case !d.wait:
		fmt.Fprintln(d.cli.Err(), "Since --detach=false was not specified, tasks will be created in the background.")
		result.Changes = nil
	}
	return result.Await(ctx, d.cli, d.timeout, d.quiet)
}

// convert returns the specs of a stack with the digests of its built images. It builds last, so that mistakes show before a long build.
func (d *stackDeploy) convert(ctx context.Context, stack *specs.Stack) (stacks.Specs, error) {
	builds, err := d.planBuilds(ctx, stack)
	if err != nil {
		return stacks.Specs{}, d.source.addLocation(err)
	}
	converted, err := stack.Convert(d.source.stack, d.source.readNamed)
	if err != nil {
		return converted, d.source.addLocation(err)
	}
	d.source.warn(d.cli.Err(), stack.Ignored)
	d.source.printDifferences(d.cli.Err(), stack)
	refs, err := builds.run(ctx, converted, d.Prune)
	specs.Pin(converted, refs)
	return converted, err
}

// planBuilds plans all builds. Without --build, it finds the images of the last deploy instead.
func (d *stackDeploy) planBuilds(ctx context.Context, stack *specs.Stack) (*stackBuild, error) {
	b := &stackBuild{cli: d.cli, source: d.source, quiet: d.quiet, dryRun: d.DryRun, existing: map[string]string{}}
	for name, s := range stack.Services {
		switch {
		case !s.Built:
			continue
		case d.build:
			return b, b.planAll(ctx, stack)
		case s.Image == "":
			tag := specs.DefaultImage(d.source.stack, name)
			ref, err := deployedImage(ctx, d.cli.Client(), d.source.stack+"_"+name, tag)
			if err != nil {
				return nil, fmt.Errorf("services.%s.build: %w", name, err)
			}
			b.existing[tag] = ref
		}
		b.skipped = append(b.skipped, name)
	}
	return b, nil
}

// deployedImage returns the image that an earlier deploy has built for a service.
func deployedImage(ctx context.Context, api client.APIClient, service, tag string) (string, error) {
	found, err := api.ServiceInspect(ctx, service, client.ServiceInspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) {
		return "", err
	}
	if c := found.Service.Spec.TaskTemplate.ContainerSpec; c != nil && strings.HasPrefix(c.Image, tag+"@") {
		return c.Image, nil
	}
	return "", errors.New("the image has not been built yet; add --build")
}
