package compose

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/streams"
)

// toStderr keeps the output of a deploy out of that of a command.
type toStderr struct{ command.Cli }

// Out implements command.Cli.
func (c toStderr) Out() *streams.Out { return c.Err() }

// PrepareRun deploys what a one-off command lacks: the dependencies of a service, and the service itself without replicas. It changes no
// service that has replicas. If it builds the image of such a service, it returns that, and otherwise "".
func (o *Options) PrepareRun(ctx context.Context, dockerCLI command.Cli, service string, up UpOptions) (image string, _ error) {
	dockerCLI = toStderr{dockerCLI}
	p, err := o.Load(ctx, service)
	if err != nil {
		return "", err
	}
	up.Services, up.Idle = []string{service}, []string{service}
	d := &projectDeploy{UpOptions: UpOptions{Services: up.Services, Build: true, NoDeps: true}}
	if err := d.choose(ctx, dockerCLI.Client(), p); err != nil {
		return "", err
	}
	var running []string
	for name, spec := range d.deployed {
		if !hasReplicas(spec, 0) {
			running = append(running, name)
		}
	}
	runs, written := slices.Contains(running, service), p.Services[service]
	if w := written.Deploy; !runs && w != nil && w.Mode != "" && w.Mode != "replicated" {
		return "", fmt.Errorf(`service %s has the mode %s, so it cannot exist without tasks: run "meshctl compose up %[1]s" first`, service, w.Mode)
	}
	if runs {
		fmt.Fprintf(dockerCLI.Err(), "Using %s as it is deployed; changes of the project and its files need \"meshctl compose up\" first.\n", service)
	}
	up.Idle = append(up.Idle, running...)
	if err := o.Up(ctx, dockerCLI, up); err != nil || !up.Build || !runs || written.Build == nil {
		return "", err
	}
	stack := o.source.newStackConfig()
	defer stack.close()
	if p, err = d.convert(stack, p); err != nil {
		return "", o.source.addLocations(err)
	}
	build, err := d.planBuilds(dockerCLI, stack, p)
	if err != nil {
		return "", o.source.addLocation(err)
	}
	_, err = build.run(ctx, nil)
	image, _ = mapAt(stack.config, "services", service)["image"].(string)
	return image, err
}
