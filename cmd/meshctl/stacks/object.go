package stacks

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// Object names a secret or a config. Its methods use the types of secrets for both.
type Object struct {
	Secret bool
	Name   string
}

// Kind returns "secret" or "config".
func (o Object) Kind() string {
	if o.Secret {
		return "secret"
	}
	return "config"
}

// String returns the kind and the name, such as "secret shop_key".
func (o Object) String() string { return o.Kind() + " " + o.Name }

// find returns the ID of an object that has to exist.
func (o Object) find(ctx context.Context, api client.APIClient) (string, error) {
	found, err := o.Inspect(ctx, api)
	if errdefs.IsNotFound(err) || err == nil && found.Spec.Name != o.Name { // the API also takes the start of an ID
		return "", fmt.Errorf("%s not found: %s", o.Kind(), o.Name)
	}
	return found.ID, err
}

// Inspect returns the object.
func (o Object) Inspect(ctx context.Context, api client.APIClient) (swarm.Secret, error) {
	if o.Secret {
		found, err := api.SecretInspect(ctx, o.Name, client.SecretInspectOptions{})
		return found.Secret, err
	}
	found, err := api.ConfigInspect(ctx, o.Name, client.ConfigInspectOptions{})
	c := found.Config
	return swarm.Secret{ID: c.ID, Meta: c.Meta, Spec: swarm.SecretSpec{Annotations: c.Spec.Annotations, Data: c.Spec.Data}}, err
}

// Put creates or updates the object, and returns its ID.
func (o Object) Put(ctx context.Context, api client.APIClient, spec swarm.SecretSpec) (id string, isNew bool, _ error) {
	spec.Name = o.Name
	config := swarm.ConfigSpec{Annotations: spec.Annotations, Data: spec.Data, Templating: spec.Templating}
	old, err := o.Inspect(ctx, api)
	switch {
	case errdefs.IsNotFound(err) && o.Secret:
		created, err := api.SecretCreate(ctx, client.SecretCreateOptions{Spec: spec})
		return created.ID, true, err
	case errdefs.IsNotFound(err):
		created, err := api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: config})
		return created.ID, true, err
	case err != nil:
	case o.Secret:
		_, err = api.SecretUpdate(ctx, old.ID, client.SecretUpdateOptions{Version: old.Version, Spec: spec})
	default:
		_, err = api.ConfigUpdate(ctx, old.ID, client.ConfigUpdateOptions{Version: old.Version, Spec: config})
	}
	return old.ID, false, err
}

// Remove removes the object.
func (o Object) Remove(ctx context.Context, api client.APIClient) (err error) {
	if o.Secret {
		_, err = api.SecretRemove(ctx, o.Name, client.SecretRemoveOptions{})
	} else {
		_, err = api.ConfigRemove(ctx, o.Name, client.ConfigRemoveOptions{})
	}
	return err
}

// File is a container's reference to an object.
type File struct {
	Object
	ID     string
	Target swarm.SecretReferenceFileTarget
}

// FilesOf returns the secrets and configs that a container mounts.
func FilesOf(c *swarm.ContainerSpec) (files []File) {
	for _, r := range c.Secrets {
		files = append(files, File{Object{true, r.SecretName}, r.SecretID, *r.File})
	}
	for _, r := range c.Configs {
		if r.File != nil { // others are for Windows
			files = append(files, File{Object{false, r.ConfigName}, r.ConfigID, swarm.SecretReferenceFileTarget(*r.File)})
		}
	}
	return files
}

// SetFiles sets the secrets and configs of a container. It sorts them, because another order would replace the tasks.
func SetFiles(c *swarm.ContainerSpec, files []File) {
	slices.SortFunc(files, func(a, b File) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Target.Name, b.Target.Name))
	})
	c.Secrets, c.Configs = nil, nil
	for _, f := range files {
		if f.Secret {
			c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: f.Name, SecretID: f.ID, File: &f.Target})
		} else {
			target := swarm.ConfigReferenceFileTarget(f.Target)
			c.Configs = append(c.Configs, &swarm.ConfigReference{ConfigName: f.Name, ConfigID: f.ID, File: &target})
		}
	}
}
