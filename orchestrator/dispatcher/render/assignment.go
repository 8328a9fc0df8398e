// Package render converts stored objects into the assignments, networks, services, endpoints and node lists that
// managers send to nodes. Its functions are pure. The dispatcher decides when to call them, and which node gets the
// result.
package render

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Assignment returns a task with everything that a node needs to run it. A task that has
// started gets its secrets and configs, too, because the node creates the container again if it is
// gone after a restart.
func Assignment(v *store.View, t *store.Task) protocol.Assignment {
	out := protocol.Assignment{
		Task: v.JoinTask(t), Beside: t.Beside, HasGateway: t.HasGateway, Fenced: t.Fenced, Standby: tasklife.In(t, tasklife.Standby),
	}
	out.Early, out.Claim, out.OldPorts = tasklife.In(t, tasklife.Standby|tasklife.Waiting), t.Claim, t.OldPorts
	for i, a := range out.Task.NetworksAttachments {
		out.Task.NetworksAttachments[i].Network = networkReference(a.Network)
	}
	spec := v.Spec(t.ServiceID, t.SpecVersion)
	if spec != nil {
		out.Task.Spec = withDigest(*volumes.TemplateOf(v, t), spec.Digest)
	}
	if s := v.Service(t.ServiceID); s != nil {
		out.ServiceName, out.Service = s.Spec.Name, Annotations(s, t)
		out.Endpoint, out.Exclusive = withTaskPorts(s, t), exclusive(s)
		out.Lingers = t.MovesTo != "" && !t.Displaced && s.Spec.Labels[label.Rebalance] == "" && placement.Open(v.Node(t.NodeID))
		out.Watch, out.Inherits = volumes.WatchOf(v, t), t.Inherits
		if t.Hook() {
			out.Endpoint, out.Exclusive = nil, false
		}
	} else if t.ServiceID != "" && len(volumes.Writable(&out.Task.Spec)) > 0 {
		// The leader stores this a moment later. By then, a task of the service's new name could have started on the same data.
		out.Task.DesiredState = swarm.TaskStateRemove
	}
	if t.Attached() && len(t.Status.PortStatus.Ports) > 0 {
		out.Endpoint = &swarm.EndpointSpec{Ports: t.Status.PortStatus.Ports}
	}
	if c := v.Cluster(); c != nil && out.Task.Spec.LogDriver == nil {
		out.Task.Spec.LogDriver = c.Spec.TaskDefaults.LogDriver
	}
	if spec == nil || tasklife.Ended(t) { // the node keeps an ended task only for its logs
		return out
	}
	out.RegistryAuth = spec.RegistryAuth
	out.Local = localNetworks(v, spec.Template.Networks)
	out.Beside = len(out.Local) > 0
	out.HasGateway = slices.ContainsFunc(out.Local, func(n protocol.Network) bool { return !n.Internal })
	out.HasGateway = out.HasGateway || out.OnBridge() && !protocol.UsesIngress(out.Endpoint) // the routing mesh needs the default route
	container := spec.Template.ContainerSpec
	if container == nil || !tasklife.Wanted(t) {
		return out
	}
	out.Secrets, out.Configs = filesOf(v, spec.Template)
	if c := v.Cluster(); c != nil {
		out.LogLimit, out.LimitsSocket = label.LogBytes(c.LogLimit()), c.ClosedByDefault && placement.ReadsSocket(container)
	}
	out.Reload = PendingReload(t)
	out.Spared = !t.Evicted && !t.Hook() && t.JobIteration == nil
	out.Volumes = volumes.Assigned(v, t)
	return out
}

// withDigest returns a template whose image has a digest, unless that is "".
func withDigest(template swarm.TaskSpec, digest string) swarm.TaskSpec {
	if digest != "" {
		template.ContainerSpec = new(*template.ContainerSpec)
		template.ContainerSpec.Image += "@" + digest
	}
	return template
}

// Annotations returns the name and labels of a service that apply to one of its tasks. A hook belongs to the version that waits for it.
func Annotations(s *store.Service, t *store.Task) swarm.Annotations {
	if t.Hook() {
		return s.Spec.Annotations
	}
	return s.Active().Annotations
}

func exclusive(s *store.Service) bool {
	return len(volumes.Exclusive(volumes.SpecWithKept(s, s.Active()))) > 0
}

// endpointSpec returns the endpoint of a service with its allocated ports.
func endpointSpec(s *store.Service) *swarm.EndpointSpec {
	if s.Active().EndpointSpec == nil && len(s.Endpoint.Ports) == 0 {
		return nil
	}
	out := swarm.EndpointSpec{Mode: s.Endpoint.Spec.Mode}
	if s.Active().EndpointSpec != nil {
		out = *s.Active().EndpointSpec
	}
	if len(s.Endpoint.Ports) > 0 {
		out.Ports = s.Endpoint.Ports
	}
	return &out
}

// withTaskPorts replaces host ports by those that the scheduler gave the task. The service may have
// changed since, or leave the port number open.
func withTaskPorts(s *store.Service, t *store.Task) *swarm.EndpointSpec {
	e := endpointSpec(s)
	if e == nil || len(t.Status.PortStatus.Ports) == 0 {
		return e
	}
	out := *e
	out.Ports = slices.DeleteFunc(slices.Clone(e.Ports), func(p swarm.PortConfig) bool {
		return p.PublishMode == swarm.PortConfigPublishModeHost
	})
	out.Ports = append(out.Ports, keptPorts(s, t)...)
	for i := range out.Ports {
		out.Ports[i].Name = "" // only API clients need it, and it may be long
	}
	return &out
}

// networkReference returns a network with its ID and name only, because the node gets the rest once
// for all tasks.
func networkReference(n swarm.Network) swarm.Network {
	return swarm.Network{ID: n.ID, Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: n.Spec.Name}}}
}

// localNetworks returns the networks of a task template that its node creates itself.
func localNetworks(v *store.View, wanted []swarm.NetworkAttachmentConfig) []protocol.Network {
	var out []protocol.Network
	for _, c := range wanted {
		n := v.Network(c.Target)
		if n == nil {
			n = v.NetworkByName(c.Target)
		}
		if n != nil && n.NodeLocal() {
			out = append(out, LocalNetwork(n))
		}
	}
	return out
}

// LocalNetwork returns a network that each node creates itself. It has no feed: nodes get it with tasks, and when they attach a container.
func LocalNetwork(n *store.Network) protocol.Network {
	return protocol.Network{ID: n.ID, Name: n.Spec.Name, Internal: n.Spec.Internal, Local: &n.Spec}
}

// filesOf returns the secrets and configs of a template, each once, in the versions that it names.
func filesOf(v *store.View, template swarm.TaskSpec) (secrets []swarm.Secret, configs []swarm.Config) {
	files, seen := store.FileVersionsOf(template), map[string]bool{}
	for _, ref := range template.ContainerSpec.Secrets {
		if o, c := v.Secret(ref.SecretID), v.Content(ref.SecretID, files[ref.SecretID]); o != nil && c != nil && !seen[o.ID] {
			file := o.Secret
			file.Spec.Data, file.Spec.Templating = c.Data, c.Templating
			secrets, seen[o.ID] = append(secrets, file), true
		}
	}
	for _, ref := range template.ContainerSpec.Configs {
		if o, c := v.Config(ref.ConfigID), v.Content(ref.ConfigID, files[ref.ConfigID]); o != nil && c != nil && !seen[o.ID] {
			file := o.Config
			file.Spec.Data, file.Spec.Templating = c.Data, c.Templating
			configs, seen[o.ID] = append(configs, file), true
		}
	}
	return secrets, configs
}

// PendingReload returns the reload that a task's node has to do, or the zero value.
func PendingReload(t *store.Task) protocol.Reload {
	if !t.Reloading() {
		return protocol.Reload{}
	}
	return protocol.Reload{Number: t.Reload.Number, Signal: t.Reload.Signal}
}
