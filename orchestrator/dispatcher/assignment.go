package dispatcher

import (
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// buildAssignment returns a task with everything that a node needs to run it. A task that has
// started gets its secrets and configs, too, because the node creates the container again if it is
// gone after a restart.
func buildAssignment(v *store.View, t *store.Task) protocol.Assignment {
	out := protocol.Assignment{Task: v.JoinTask(t), Beside: t.Beside, WayOut: t.WayOut, Fenced: t.Fenced, Standby: t.Standby}
	out.Early = t.Standby || t.Replaces != "" && t.DesiredState == swarm.TaskStateReady
	for i, a := range out.Task.NetworksAttachments {
		out.Task.NetworksAttachments[i].Network = networkReference(a.Network)
	}
	if s := v.Service(t.ServiceID); s != nil {
		out.ServiceName, out.Service = s.Spec.Name, s.Active().Annotations
		out.Endpoint, out.Exclusive = withTaskPorts(s, t), exclusive(s)
		if t.Hook() {
			out.Service, out.Endpoint, out.Exclusive = s.Spec.Annotations, nil, false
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
	spec := v.Spec(t.ServiceID, t.SpecVersion)
	if spec == nil || terminal(t.Status.State) { // the node keeps an ended task only for its logs
		return out
	}
	out.RegistryAuth = spec.RegistryAuth
	out.Local = localNetworks(v, spec.Template.Networks)
	out.Beside = len(out.Local) > 0
	out.WayOut = slices.ContainsFunc(out.Local, func(n protocol.Network) bool { return !n.Internal })
	out.WayOut = out.WayOut || out.OnBridge() && !protocol.UsesIngress(out.Endpoint) // the routing mesh needs the default route
	container := spec.Template.ContainerSpec
	if container == nil || !tasklife.Wanted(t) {
		return out
	}
	out.Secrets, out.Configs = filesOf(v, spec.Template)
	out.Reload = pendingReload(t)
	out.Volumes = volumes.Assigned(v, t)
	return out
}

func exclusive(s *store.Service) bool { return len(volumes.Exclusive(s.Active())) > 0 }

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

// sentTask is what the last assignment of a task was built from. The task's status does not matter,
// because the node reported it.
type sentTask struct {
	task    *store.Task
	service *store.Service
	// incomplete says that the assignment, or only its secrets and configs, still has to be sent.
	incomplete bool
	// unfiltered is the result of session.unfiltered.
	unfiltered bool
	// volumes are those of a task that has yet to start.
	volumes []protocol.TaskVolume
}

// awaitedVolumes returns the volumes of a task that its node has yet to check. A release or a restore changes them.
func awaitedVolumes(v *store.View, t *store.Task) []protocol.TaskVolume {
	if !tasklife.Before(t.Status.State, swarm.TaskStateStarting) {
		return nil
	}
	return volumes.Assigned(v, t)
}

func (s sentTask) same(t *store.Task, svc *store.Service) bool {
	if s.task != t {
		if !sameAttachmentSpec(s.task, t) || s.task.Beside != t.Beside || s.task.WayOut != t.WayOut || s.task.DesiredState != t.DesiredState || s.task.Stranded != t.Stranded || s.task.SpecVersion != t.SpecVersion || !sameAttachments(s.task, t) {
			return false
		}
		if !reflect.DeepEqual(s.task.Annotations, t.Annotations) || !reflect.DeepEqual(s.task.Volumes, t.Volumes) || s.task.Fenced != t.Fenced ||
			pendingReload(s.task) != pendingReload(t) {
			return false
		}
	}
	if s.service == svc || s.service == nil || svc == nil {
		// If a service was removed, its tasks keep its name until they are removed, too. Those with data are removed at once.
		return s.service == svc || svc == nil && len(volumes.Writable(&s.service.Active().TaskTemplate)) == 0
	}
	return sameService(s.service, svc)
}
