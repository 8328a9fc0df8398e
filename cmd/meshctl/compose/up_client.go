package compose

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// projectClient adapts the requests of "stack deploy" to Up.
type projectClient struct {
	client.APIClient
	deploy *projectDeploy
	// interrupted lists the services that the deploy takes offline for a moment.
	interrupted []string
}

// ServiceList implements client.APIClient. It hides the services that the deploy leaves out, so that they are not pruned.
func (c *projectClient) ServiceList(ctx context.Context, o client.ServiceListOptions) (client.ServiceListResult, error) {
	list, err := c.APIClient.ServiceList(ctx, o)
	list.Items = slices.DeleteFunc(list.Items, func(s swarm.Service) bool {
		_, left := c.deploy.written.DisabledServices[c.deploy.local(s.Spec.Name)]
		return left
	})
	return list, err
}

// ServiceCreate implements client.APIClient.
func (c *projectClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	o.EncodedRegistryAuth = onlyLogin(o.EncodedRegistryAuth)
	return c.APIClient.ServiceCreate(ctx, o)
}

// ServiceUpdate implements client.APIClient.
func (c *projectClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	d, name, task := c.deploy, c.deploy.local(o.Spec.Name), &o.Spec.TaskTemplate
	old := d.deployed[name]
	if err := translate.CheckUpdate(old, o.Spec); err != nil {
		return client.ServiceUpdateResult{}, err
	}
	o.EncodedRegistryAuth = onlyLogin(o.EncodedRegistryAuth)
	if cmp.Or(d.Pull, d.written.Services[name].PullPolicy) == types.PullPolicyAlways {
		task.ContainerSpec.Image, o.QueryRegistry = o.Spec.Labels[convert.LabelImage], true
	}
	if was := old.TaskTemplate.Placement; was != nil && task.Placement != nil && !o.QueryRegistry {
		task.Placement.Platforms = was.Platforms // they came with the digest
	}
	if slices.Contains(d.stopped, name) || d.ForceRecreate && (len(d.Services) == 0 || slices.Contains(d.Services, name)) {
		task.ForceUpdate++
	}
	result, err := c.APIClient.ServiceUpdate(ctx, id, o)
	if err == nil && hasReplicas(old, 1) && shouldStartFirst(o.Spec) {
		now, err := c.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
		if err == nil && hasReplicas(now.Service.Spec, 1) && !reflect.DeepEqual(now.Service.Spec.TaskTemplate, old.TaskTemplate) {
			c.interrupted = append(c.interrupted, name)
		}
	}
	return result, err
}

// onlyLogin returns "" for a header without credentials, which would replace the login that a service already has.
func onlyLogin(header string) string {
	if a, err := authconfig.Decode(header); err == nil && cmp.Or(a.Username, a.Password, a.Auth, a.IdentityToken, a.RegistryToken) == "" {
		return ""
	}
	return header
}

// shouldStartFirst reports whether a service has outside clients and no update order, and two of its tasks can run side by side.
func shouldStartFirst(spec swarm.ServiceSpec) bool {
	ports := spec.EndpointSpec.Ports
	return (len(ports) > 0 || hasRoute(spec.Labels)) && (spec.UpdateConfig == nil || spec.UpdateConfig.Order == "") && len(volumes.Exclusive(&spec)) == 0 &&
		!slices.ContainsFunc(ports, func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost })
}

func (c *projectClient) printInterruptions(w io.Writer) {
	if slices.Sort(c.interrupted); len(c.interrupted) > 0 {
		fmt.Fprintf(w, "Note: this update interrupts %s, because the only task stops before the new one starts. "+
			"To avoid that, add \"deploy: {update_config: {order: start-first}}\".\n", strings.Join(c.interrupted, ", "))
	}
}
