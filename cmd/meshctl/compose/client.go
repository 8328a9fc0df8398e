package compose

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// stackClient applies the additions to the objects that Docker's command creates.
type stackClient struct {
	client.APIClient
	stack    string
	more     additions
	warnings io.Writer
	// refused names the service that the user may not deploy.
	refused string
}

// ServiceCreate implements client.APIClient.
func (c *stackClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	if add := c.more.services[c.local(o.Spec.Name)]; add != nil {
		add(&o.Spec)
	}
	created, err := c.APIClient.ServiceCreate(ctx, o)
	return created, c.note(o.Spec.Name, err)
}

// ServiceUpdate implements client.APIClient.
func (c *stackClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	if add := c.more.services[c.local(o.Spec.Name)]; add != nil {
		add(&o.Spec)
	}
	updated, err := c.APIClient.ServiceUpdate(ctx, id, o)
	return updated, c.note(o.Spec.Name, err)
}

// note records whether an error is the refusal of a service, and returns it.
func (c *stackClient) note(service string, err error) error {
	if errdefs.IsPermissionDenied(err) {
		c.refused = service
	}
	return err
}

// NetworkCreate implements client.APIClient.
func (c *stackClient) NetworkCreate(ctx context.Context, name string, o client.NetworkCreateOptions) (client.NetworkCreateResult, error) {
	add := c.more.networks[name]
	if add == nil {
		add = c.more.networks[c.local(name)]
	}
	if add != nil {
		add(&o)
	}
	created, err := c.APIClient.NetworkCreate(ctx, name, o)
	for _, warning := range created.Warning {
		fmt.Fprintln(c.warnings, terminal.Printable("Warning: network "+name+": "+warning))
	}
	return created, err
}

// SecretUpdate implements client.APIClient.
func (c *stackClient) SecretUpdate(ctx context.Context, id string, o client.SecretUpdateOptions) (client.SecretUpdateResult, error) {
	c.warnIfEmpty("secret "+o.Spec.Name, o.Spec.Data)
	return c.APIClient.SecretUpdate(ctx, id, o)
}

// ConfigUpdate implements client.APIClient.
func (c *stackClient) ConfigUpdate(ctx context.Context, id string, o client.ConfigUpdateOptions) (client.ConfigUpdateResult, error) {
	c.warnIfEmpty("config "+o.Spec.Name, o.Spec.Data)
	return c.APIClient.ConfigUpdate(ctx, id, o)
}

// warnIfEmpty says that an update without data keeps the old data. That is no error, because pipelines use empty files as placeholders.
func (c *stackClient) warnIfEmpty(object string, data []byte) {
	if len(data) == 0 {
		fmt.Fprintf(c.warnings, "Warning: %s keeps its data, because the new content is empty\n", terminal.Printable(object))
	}
}

// local returns a name without the stack's prefix.
func (c *stackClient) local(name string) string { return strings.TrimPrefix(name, c.stack+"_") }
