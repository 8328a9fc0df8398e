package deploy

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// object names a secret or a config. Its methods use the types of secrets for both.
type object struct {
	secret bool
	name   string
}

func (o object) inspect(ctx context.Context, api client.APIClient) (swarm.Secret, error) {
	if o.secret {
		found, err := api.SecretInspect(ctx, o.name, client.SecretInspectOptions{})
		return found.Secret, err
	}
	found, err := api.ConfigInspect(ctx, o.name, client.ConfigInspectOptions{})
	return swarm.Secret{ID: found.Config.ID, Meta: found.Config.Meta, Spec: swarm.SecretSpec{Data: found.Config.Spec.Data}}, err
}

// put creates or updates the object, and returns its ID.
func (o object) put(ctx context.Context, api client.APIClient, spec swarm.SecretSpec) (string, error) {
	spec.Name = o.name
	config := swarm.ConfigSpec{Annotations: spec.Annotations, Data: spec.Data, Templating: spec.Templating}
	old, err := o.inspect(ctx, api)
	switch {
	case errdefs.IsNotFound(err) && o.secret:
		created, err := api.SecretCreate(ctx, client.SecretCreateOptions{Spec: spec})
		return created.ID, err
	case errdefs.IsNotFound(err):
		created, err := api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: config})
		return created.ID, err
	case err != nil:
	case o.secret:
		_, err = api.SecretUpdate(ctx, old.ID, client.SecretUpdateOptions{Version: old.Version, Spec: spec})
	default:
		_, err = api.ConfigUpdate(ctx, old.ID, client.ConfigUpdateOptions{Version: old.Version, Spec: config})
	}
	return old.ID, err
}

func (o object) remove(ctx context.Context, api client.APIClient) (err error) {
	if o.secret {
		_, err = api.SecretRemove(ctx, o.name, client.SecretRemoveOptions{})
	} else {
		_, err = api.ConfigRemove(ctx, o.name, client.ConfigRemoveOptions{})
	}
	return err
}

// mountedFile is a container's reference to an object.
type mountedFile struct {
	object
	id     string
	target swarm.SecretReferenceFileTarget
}

func filesOf(c *swarm.ContainerSpec) (files []mountedFile) {
	for _, r := range c.Secrets {
		files = append(files, mountedFile{object{true, r.SecretName}, r.SecretID, *r.File})
	}
	for _, r := range c.Configs {
		if r.File != nil { // others are for Windows
			files = append(files, mountedFile{object{false, r.ConfigName}, r.ConfigID, swarm.SecretReferenceFileTarget(*r.File)})
		}
	}
	return files
}

func setFiles(c *swarm.ContainerSpec, files []mountedFile) {
	c.Secrets, c.Configs = nil, nil
	for _, f := range files {
		if f.secret {
			c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: f.name, SecretID: f.id, File: &f.target})
		} else {
			c.Configs = append(c.Configs, &swarm.ConfigReference{ConfigName: f.name, ConfigID: f.id, File: new(swarm.ConfigReferenceFileTarget(f.target))})
		}
	}
}
