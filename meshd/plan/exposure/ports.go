package exposure

import (
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// CheckRestrictedPorts returns an error if label.Publish applies to a port that the engine or the task opens, and not meshd. It accepts
// what old has already, so that such a service can still be scaled and updated. old may be nil.
func CheckRestrictedPorts(v *store.View, spec *swarm.ServiceSpec, old *store.Service) error {
	had := map[swarm.PortConfig]bool{}
	if old != nil {
		for _, p := range enginePorts(v, &old.Spec) {
			had[p] = true
		}
	}
	for _, p := range enginePorts(v, spec) {
		list, given := publish.List(spec.Labels, p.PublishedPort)
		if old != nil && had[p] {
			before, _ := publish.List(old.Spec.Labels, p.PublishedPort)
			leavesProject := label.InProject(old.Spec.TaskTemplate.ContainerSpec) && !label.InProject(spec.TaskTemplate.ContainerSpec)
			given = given && (list != before || leavesProject)
		}
		if given && !bindsAddresses(v, spec, old, list) && !strings.HasSuffix(list, "/0,"+publish.WithinDefault) {
			return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(
				"label %s cannot restrict port %d, which is open on all addresses in host mode on a network that is not an overlay; "+
					"use only overlay networks, or remove the label and use a firewall", label.Publish, p.TargetPort))
		}
	}
	return nil
}

// enginePorts returns the ports of a service whose tasks have their default route on a network of the engine.
func enginePorts(v *store.View, spec *swarm.ServiceSpec) []swarm.PortConfig {
	if spec.EndpointSpec == nil || protocol.UsesIngress(spec.EndpointSpec) {
		return nil
	}
	for _, a := range spec.TaskTemplate.Networks {
		if n := v.Network(a.Target); a.Target == network.NetworkHost || a.Target == network.NetworkBridge || n != nil && n.NodeLocal() && !n.Spec.Internal {
			return spec.EndpointSpec.Ports
		}
	}
	return nil
}

// bindsAddresses reports whether nodes pass a list on to the engine. They do that for the plain addresses of a project in place, when they
// create a container.
func bindsAddresses(v *store.View, spec *swarm.ServiceSpec, old *store.Service, list string) bool {
	node, _, _ := strings.Cut(spec.Labels[label.InPlace], ":")
	t := &spec.TaskTemplate
	pinned := t.Placement != nil && slices.Contains(t.Placement.Constraints, "node.id=="+node) && v.Node(node) != nil
	replaced := old == nil || old.Spec.TaskTemplate.ForceUpdate != t.ForceUpdate
	return pinned && replaced && label.InProject(t.ContainerSpec) && t.Networks[0].Target != network.NetworkHost &&
		publish.Addresses(list) != nil
}
