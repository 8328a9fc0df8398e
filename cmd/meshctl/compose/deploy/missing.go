package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/orchestrator/label/stopped"
)

// deployMissing deploys the dependencies of a service that do not run, and the service itself without replicas unless it has some or is
// stopped. It returns their names.
func (o *Project) deployMissing(ctx context.Context, cli command.Cli, up UpOptions) ([]string, error) {
	service := up.Services[0]
	d, _, err := o.begin(ctx, cli, up)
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
		return found && !hasReplicas(spec, 0) && (name == service || !slices.Contains(d.stopped, name)) || name == service && stopped.Is(&own)
	})
	return up.Services, o.upBeside(ctx, cli, d, up)
}

// UpMissing is like Up, but leaves out the services that are deployed with replicas, or are stopped. It first passes these to start.
func (o *Project) UpMissing(ctx context.Context, cli command.Cli, up UpOptions, start func(stack string, names []string) error) error {
	d, _, err := o.begin(ctx, cli, up)
	if err != nil {
		return err
	}
	var existing []string
	up.Services, up.NoDeps = nil, true
	for _, name := range d.written.ServiceNames() {
		if spec, found := d.deployed[name]; found && (!hasReplicas(spec, 0) || stopped.Is(&spec)) {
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
		if err := o.upBeside(ctx, cli, d, first); err != nil {
			return err
		}
		if err := start(d.written.Name, existing); err != nil {
			return err
		}
	}
	return o.upBeside(ctx, cli, d, up)
}

// begin returns a deploy that has read the stack and chosen its services, and the whole project.
func (o *Project) begin(ctx context.Context, cli command.Cli, up UpOptions) (*projectDeploy, *types.Project, error) {
	p, err := o.Load(ctx, up.Services...)
	if err != nil {
		return nil, nil, err
	}
	d := &projectDeploy{files: &o.Options, UpOptions: up, cli: cli}
	return d, p, d.choose(ctx, cli.Client(), p)
}

// upBeside deploys up.Services, if there are any. Files that other replicas have keep their data, because new data would replace these.
func (o *Project) upBeside(ctx context.Context, cli command.Cli, d *projectDeploy, up UpOptions) error {
	if len(up.Services) == 0 {
		return nil
	}
	api := keepingClient{cli.Client(), map[string]bool{}}
	for name, spec := range d.deployed {
		for _, f := range filesOf(spec.TaskTemplate.ContainerSpec) {
			api.kept[f.id] = api.kept[f.id] || !hasReplicas(spec, 0) && !slices.Contains(up.Services, name)
		}
	}
	return o.Up(ctx, &dockercmd.CLI{Cli: cli, API: api}, up)
}

// keepingClient skips the updates of some secrets and configs.
type keepingClient struct {
	client.APIClient
	kept map[string]bool // by ID
}

// SecretUpdate implements client.APIClient.
func (c keepingClient) SecretUpdate(ctx context.Context, id string, o client.SecretUpdateOptions) (client.SecretUpdateResult, error) {
	if c.kept[id] {
		return client.SecretUpdateResult{}, nil
	}
	return c.APIClient.SecretUpdate(ctx, id, o)
}

// ConfigUpdate implements client.APIClient.
func (c keepingClient) ConfigUpdate(ctx context.Context, id string, o client.ConfigUpdateOptions) (client.ConfigUpdateResult, error) {
	if c.kept[id] {
		return client.ConfigUpdateResult{}, nil
	}
	return c.APIClient.ConfigUpdate(ctx, id, o)
}
