package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/protocol/project"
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
	if err := c.deploy.complete(ctx, &o.Spec); err != nil {
		return client.ServiceCreateResult{}, err
	}
	return c.APIClient.ServiceCreate(ctx, o)
}

// NetworkCreate implements client.APIClient.
func (c *projectClient) NetworkCreate(ctx context.Context, name string, o client.NetworkCreateOptions) (client.NetworkCreateResult, error) {
	if o.Labels[label.EngineNetwork] != "" {
		o.Scope = "swarm"
	}
	return c.APIClient.NetworkCreate(ctx, name, o)
}

// complete gives a service its image and its node.
func (d *projectDeploy) complete(ctx context.Context, spec *swarm.ServiceSpec) error {
	name, c := d.local(spec.Name), spec.TaskTemplate.ContainerSpec
	image := d.facts.Images[name]
	if c.Image = image.Ref; d.oldManager && !label.InProject(d.deployed[name].TaskTemplate.ContainerSpec) { // it would refuse these labels from a deployer
		maps.DeleteFunc(c.Labels, func(key, _ string) bool {
			return key == label.Compose || key == label.ContainerName || key == label.Expose
		})
		return nil
	}
	d.limitContainerName(ctx, name, c.Labels)
	if slices.Contains(d.undescribed, name) {
		image.Ref = "" // the next deploy asks again
	}
	text, err := json.Marshal(image)
	spec.Labels[label.ImageFacts] = string(text)
	return cmp.Or(err, d.place(ctx, spec))
}

// ServiceUpdate implements client.APIClient.
func (c *projectClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	d, name, task := c.deploy, c.deploy.local(o.Spec.Name), &o.Spec.TaskTemplate
	old := d.deployed[name]
	if err := translate.CheckUpdate(old, o.Spec); err != nil {
		return client.ServiceUpdateResult{}, err
	}
	o.EncodedRegistryAuth = onlyLogin(o.EncodedRegistryAuth)
	if err := d.complete(ctx, &o.Spec); err != nil {
		return client.ServiceUpdateResult{}, err
	}
	o.QueryRegistry = o.QueryRegistry || task.ContainerSpec.Image != d.runningImage(name)
	if was := old.TaskTemplate.Placement; was != nil && task.Placement != nil && !o.QueryRegistry {
		task.Placement.Platforms = was.Platforms // they came with the digest
	}
	if slices.Contains(d.stopped, name) || rebinds(old, o.Spec) || d.ForceRecreate && (len(d.Services) == 0 || slices.Contains(d.Services, name)) {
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

// limitContainerName removes a container_name that only an admin may claim for "docker exec". It stays a DNS name.
func (d *projectDeploy) limitContainerName(ctx context.Context, service string, labels map[string]string) {
	name, old := labels[label.ContainerName], cmp.Or(d.deployed[service].TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
	if name == "" || name == old.Labels[label.ContainerName] || strings.HasPrefix(name+"-", d.written.Name+"-") {
		return
	}
	if unavailable(ask(ctx, d.cli, project.CallSurvey, project.SurveyRequest{Node: "none"}, nil)) {
		delete(labels, label.ContainerName)
	}
}

// rebinds reports whether a service in place gets other ports in mode host, or other addresses for them. The engine needs a new container for that.
func rebinds(old, next swarm.ServiceSpec) bool {
	return next.Labels[label.InPlace] != "" && slices.ContainsFunc(next.EndpointSpec.Ports, func(p swarm.PortConfig) bool {
		was, _ := publish.List(old.Labels, p.PublishedPort)
		is, _ := publish.List(next.Labels, p.PublishedPort)
		return p.PublishMode == swarm.PortConfigPublishModeHost && (was != is || is != "" && !slices.Contains(old.EndpointSpec.Ports, p))
	})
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
	return (len(ports) > 0 || compose.HasRoute(spec.Labels)) && (spec.UpdateConfig == nil || spec.UpdateConfig.Order == "") && len(volumes.Exclusive(&spec)) == 0 &&
		!slices.ContainsFunc(ports, func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost })
}

func (c *projectClient) printInterruptions(w io.Writer) {
	if slices.Sort(c.interrupted); len(c.interrupted) > 0 {
		fmt.Fprintf(w, "Note: this update interrupts %s, because the only task stops before the new one starts. "+
			"To avoid that, add \"deploy: {update_config: {order: start-first}}\".\n", strings.Join(c.interrupted, ", "))
	}
}
