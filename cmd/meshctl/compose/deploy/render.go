package deploy

import (
	"context"
	"errors"

	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose"
)

// rendering has what a deploy would send. References to secrets and configs have no IDs yet.
type rendering struct {
	*projectDeploy
	// specs has the services by their names in the project.
	specs map[string]swarm.ServiceSpec
	// objects has the secrets and configs that are not external.
	objects map[object]swarm.SecretSpec
}

// render converts the services of a stack, and changes nothing in the cluster.
func (d *projectDeploy) render(ctx context.Context, stack *compose.Stack) (*rendering, error) {
	config, err := stack.Load()
	if err != nil {
		return nil, err
	}
	r, namespace := &rendering{projectDeploy: d, objects: map[object]swarm.SecretSpec{}}, convert.NewNamespace(d.written.Name)
	secrets, errSecrets := convert.Secrets(namespace, config.Secrets)
	for _, s := range secrets {
		r.objects[object{true, s.Name}] = s
	}
	configs, errConfigs := convert.Configs(namespace, config.Configs)
	for _, c := range configs {
		r.objects[object{false, c.Name}] = swarm.SecretSpec{Annotations: c.Annotations, Data: c.Data, Templating: c.Templating}
	}
	r.specs, err = convert.Services(ctx, namespace, config, anyObject{d.cli.Client()})
	for name, spec := range r.specs {
		stack.Complete(name, &spec)
		r.specs[name] = spec
	}
	return r, errors.Join(err, errSecrets, errConfigs)
}

// anyObject is a client that finds every secret and config, without an ID.
type anyObject struct{ client.APIClient }

// SecretList implements client.APIClient.
func (anyObject) SecretList(_ context.Context, o client.SecretListOptions) (list client.SecretListResult, _ error) {
	for name := range o.Filters["name"] {
		list.Items = append(list.Items, swarm.Secret{Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}}})
	}
	return list, nil
}

// ConfigList implements client.APIClient.
func (anyObject) ConfigList(_ context.Context, o client.ConfigListOptions) (list client.ConfigListResult, _ error) {
	for name := range o.Filters["name"] {
		list.Items = append(list.Items, swarm.Config{Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}}})
	}
	return list, nil
}
