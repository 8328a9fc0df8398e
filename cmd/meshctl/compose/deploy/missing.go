package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/orchestrator/label/stopped"
)

// deployMissing deploys the dependencies of a service that do not run, and the service itself without replicas unless it has some or is
// stopped. It returns their names.
func (o *Project) deployMissing(ctx context.Context, cli command.Cli, up UpOptions) ([]string, error) {
	service := up.Services[0]
	d, err := o.load(ctx, cli, up)
	if err != nil {
		return nil, err
	}
	own, exists := d.deployed[service]
	if w := d.written.Services[service].Deploy; !exists && w != nil && w.Mode != "" && w.Mode != "replicated" {
		return nil, fmt.Errorf(`service %s has the mode %s, so it cannot exist without tasks: run "meshctl compose up %[1]s" first`, service, w.Mode)
	}
	up.Idle, up.NoDeps = up.Services, true
	up.Services = slices.DeleteFunc(d.written.ServiceNames(), func(name string) bool {
		spec, found := d.deployed[name]
		return found && !isScaledToZero(spec) && (name == service || !slices.Contains(d.stopped, name)) || name == service && stopped.Is(&own)
	})
	return up.Services, o.upBeside(ctx, cli, up)
}

// UpMissing is like Up, but leaves out the services that are deployed with replicas, or are stopped. It first passes these to start.
func (o *Project) UpMissing(ctx context.Context, cli command.Cli, up UpOptions, start func(stack string, names []string) error) error {
	d, err := o.load(ctx, cli, up)
	if err != nil {
		return err
	}
	var existing []string
	up.Services, up.NoDeps = nil, true
	for _, name := range d.written.ServiceNames() {
		if spec, found := d.deployed[name]; found && (!isScaledToZero(spec) || stopped.Is(&spec)) {
			existing = append(existing, name)
		} else {
			up.Services = append(up.Services, name)
		}
	}
	if len(existing) > 0 {
		needed, _ := d.written.WithSelectedServices(existing) // it has them all
		first, isNeeded := up, func(name string) bool { return needed.Services[name].Name != "" }
		first.Services = slices.DeleteFunc(slices.Clone(up.Services), func(name string) bool { return !isNeeded(name) })
		up.Services = slices.DeleteFunc(up.Services, isNeeded)
		if err := o.upBeside(ctx, cli, first); err != nil {
			return err
		}
		if err := start(d.written.Name, existing); err != nil {
			return err
		}
	}
	return o.upBeside(ctx, cli, up)
}

// upBeside deploys up.Services, if there are any, and replaces no other task.
func (o *Project) upBeside(ctx context.Context, cli command.Cli, up UpOptions) error {
	if len(up.Services) == 0 {
		return nil
	}
	up.beside = true
	return o.Up(ctx, cli, up)
}
