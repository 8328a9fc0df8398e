package render

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/egress"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/policy"
)

// publishedPorts returns the ports that a service publishes on every node.
func publishedPorts(s *store.Service) []swarm.PortConfig {
	var out []swarm.PortConfig
	for _, p := range s.Endpoint.Ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
			out = append(out, p)
		}
	}
	return out
}

// Everywhere reports whether all nodes know the tasks of a service, because clients call them at each node: by a published port, or by
// HTTP and host name. Or because one of its labels concerns all nodes.
func Everywhere(s *store.Service) bool {
	return len(publishedPorts(s)) > 0 || label.AsksHTTP(s.Active().Labels) || label.ConcernAllNodes(s.Spec.Labels) || label.ConcernAllNodes(s.Active().Labels)
}

// IngressNetwork returns the network of the routing mesh, or nil until the allocator has set it up.
func IngressNetwork(v *store.View) *store.Network {
	if n := v.Ingress(); n != nil && n.Ready {
		return n
	}
	return nil
}

// NetworksOf returns the networks that a node must know: the mesh network first, then those of its
// live tasks.
func NetworksOf(v *store.View, nodeID string) []*store.Network {
	var out []*store.Network
	seen := map[string]bool{}
	if n := IngressNetwork(v); n != nil {
		out, seen[n.ID] = append(out, n), true
	}
	for _, t := range v.TasksOnNode(nodeID) {
		if !Live(t) {
			continue
		}
		for _, a := range t.NetworksAttachments {
			n := v.Network(a.Network.ID)
			if n == nil || !n.Ready || seen[n.ID] {
				continue
			}
			out, seen[n.ID] = append(out, n), true
		}
	}
	return out
}

// Network returns a network without its services and endpoints.
func Network(v *store.View, n *store.Network) protocol.Network {
	var http map[string]string
	var restricted []netip.Prefix
	var addresses []floating.Address
	if n.Spec.Ingress {
		http, restricted = HTTPLabels(v.Cluster()), netpolicy.Restricted(v)
		for _, a := range v.Addresses() {
			addresses = append(addresses, a.Address)
		}
		if stamp := proxySecretsStamp(v); stamp != "" && http != nil {
			http[protocol.SecretsChanged] = stamp
		}
	}
	return protocol.Network{
		HTTP: http, Restricted: restricted, Floating: addresses,
		ID: n.ID, Name: n.Spec.Name, VNI: n.VNI,
		Ingress: n.Spec.Ingress, Internal: n.Spec.Internal, Encrypted: n.Encrypted(),
		Subnets: subnets(n), Options: options(n), Attachable: n.Spec.Attachable, Labels: n.Spec.Labels,
	}
}

// HTTPLabels returns the settings of the swarm for protocol.Network.HTTP. c may be nil.
func HTTPLabels(c *store.Cluster) map[string]string {
	if c == nil {
		return nil
	}
	out := label.OfClusterForNodes(c.Spec.Labels)
	if c.ClosedByDefault {
		out[protocol.ClosedByDefault], out[label.Metadata] = "true", c.Metadata()
	}
	return out
}

func subnets(n *store.Network) []protocol.Subnet {
	if n.IPAMOptions == nil {
		return nil
	}
	var out []protocol.Subnet
	for _, c := range n.IPAMOptions.Configs {
		out = append(out, protocol.Subnet{Prefix: c.Subnet, Gateway: c.Gateway})
	}
	return out
}

// options returns the options with which a network was created. Its DriverState has only the VNI.
func options(n *store.Network) map[string]string {
	if n.Spec.DriverConfiguration != nil {
		return n.Spec.DriverConfiguration.Options
	}
	return nil
}

// UsesNetwork reports whether a service is on a network even if it has no tasks there.
func UsesNetwork(s *store.Service, n *store.Network) bool {
	for _, vip := range s.Endpoint.VirtualIPs {
		if vip.NetworkID == n.ID {
			return true
		}
	}
	return ListsNetwork(s.Active().TaskTemplate.Networks, n)
}

// ListsNetwork reports whether a list has the ID or the name of a network.
func ListsNetwork(list []swarm.NetworkAttachmentConfig, n *store.Network) bool {
	return slices.ContainsFunc(list, func(a swarm.NetworkAttachmentConfig) bool { return a.Target == n.ID || a.Target == n.Spec.Name })
}

// Service returns a service as the nodes on a network get it.
func Service(v *store.View, s *store.Service, n *store.Network) protocol.Service {
	out := protocol.Service{ID: s.ID, Name: s.Spec.Name, Labels: label.WithoutPrivate(s.Active().Labels), Policy: netpolicy.Service(s).Policy(v)}
	out.Wait, out.Sleeping = elastic.Sleeps(s).Wait, s.Sleep != nil
	out.OnlyPrimary, out.Primary = primary.Used(s), s.Primary.Task
	if n.Spec.Ingress {
		out.Ports, out.OldPorts = openPorts(s), s.OldPorts
		if label.AsksHTTP(s.Active().Labels) {
			out.Created, out.Held = s.CreatedAt, heldByVolumes(v, s)
			out.Labels, out.KnownSettings = label.WithoutUnknownSettings(out.Labels), true
			out.OwnAuth, out.FullName = s.Confined.ForwardAuth, s.Confined.ShortName
		}
	} else {
		out.Exposed, out.Ranges = s.Endpoint.Ports, ranges.On(v, s.Active(), n.ID)
		out.Held = out.Labels[label.Protocol] != "" && heldByVolumes(v, s)
	}
	for _, vip := range s.Endpoint.VirtualIPs {
		if vip.NetworkID == n.ID && vip.Addr.IsValid() {
			out.VIPs = append(out.VIPs, vip.Addr.Addr())
		}
	}
	for _, a := range s.Active().TaskTemplate.Networks {
		if a.Target == n.ID || a.Target == n.Spec.Name {
			out.Aliases = append(out.Aliases, a.Aliases...)
		}
	}
	return out
}

// Endpoint returns the endpoint of a task on a network, or false if it has none there.
func Endpoint(v *store.View, t *store.Task, networkID string) (protocol.Endpoint, bool) {
	state := EndpointState(t)
	addrs := AddrsOn(t, networkID)
	if state == "" || len(addrs) == 0 {
		return protocol.Endpoint{}, false
	}
	var origin string
	if n := v.Ingress(); n != nil && n.ID == networkID {
		origin = egress.Of(v, t)
	}
	if t.Hook() { // without a service, it is in none of that one's names
		return protocol.Endpoint{TaskID: t.ID, NodeID: t.NodeID, Name: containerName(v, t), Addrs: addrs, State: state, Egress: origin, Workload: workloadOf(v, t)}, true
	}
	host, claimed := hostname(v, t)
	var exposed []uint16
	if n := v.Ingress(); n != nil && n.ID == networkID && len(t.Exposed) > 0 {
		if s := v.Service(t.ServiceID); s != nil && label.AsksHTTP(s.Active().Labels) {
			exposed = t.Exposed
		}
	}
	return protocol.Endpoint{
		TaskID: t.ID, ServiceID: t.ServiceID, NodeID: t.NodeID, Slot: t.Slot,
		Name: containerName(v, t), Hostname: host, HostnameClaimed: claimed,
		ContainerID: containerID(t, state), Addrs: addrs, State: state, Finishing: t.Finishing,
		Aliases: ownNames(v, t, networkID, host), Exposed: exposed, Egress: origin, Workload: workloadOf(v, t),
	}, true
}

// ownNames is like Aliases, and gives the replica of a project the name of its container in Compose, unless that is its host name.
func ownNames(v *store.View, t *store.Task, networkID, host string) []string {
	if spec := v.Spec(t.ServiceID, t.SpecVersion); spec != nil && label.InProject(spec.Template.ContainerSpec) {
		labels := spec.Template.ContainerSpec.Labels
		if name := label.ContainerNameOf(labels, labels[store.StackLabel], t.Slot); name != host && labels[label.ContainerName] == "" && isLabel(name) {
			return []string{name}
		}
	}
	return Aliases(t, networkID)
}

// Aliases returns the aliases of an attachment on a network. Tasks have those of their service.
func Aliases(t *store.Task, networkID string) []string {
	for _, n := range t.Spec.Networks {
		if n.Target == networkID {
			return n.Aliases
		}
	}
	return nil
}

// containerID returns the container ID of a task that serves or drains. It is left out before, so
// that it does not need a message of its own.
func containerID(t *store.Task, state protocol.EndpointState) string {
	if state == protocol.EndpointStarting || t.Status.ContainerStatus == nil {
		return ""
	}
	return t.Status.ContainerStatus.ContainerID
}

// AddrsOn returns the addresses of a task on a network.
func AddrsOn(t *store.Task, networkID string) []netip.Addr {
	var out []netip.Addr
	for _, a := range t.NetworksAttachments {
		if a.Network.ID != networkID {
			continue
		}
		for _, p := range a.Addresses {
			out = append(out, p.Addr())
		}
	}
	return out
}

// containerName returns service.slot.task, or service.node.task for tasks without a slot (of global
// services), or the container's name for an attachment.
func containerName(v *store.View, t *store.Task) string {
	if t.Attached() {
		return t.Name
	}
	name := t.ServiceID
	if s := v.Service(t.ServiceID); s != nil {
		name = s.Spec.Name
	}
	if t.Slot == 0 {
		return name + "." + t.NodeID + "." + t.ID
	}
	return fmt.Sprintf("%s.%d.%s", name, t.Slot, t.ID)
}

// SameService compares what networks and assignments show of a service.
func SameService(a, b *store.Service) bool {
	return reflect.DeepEqual(a.Active().Annotations, b.Active().Annotations) && label.SameForAllNodes(a.Spec.Labels, b.Spec.Labels) &&
		reflect.DeepEqual(a.Endpoint, b.Endpoint) && slices.Equal(volumeSources(a), volumeSources(b)) &&
		reflect.DeepEqual(a.Confined, b.Confined) && a.Primary.Task == b.Primary.Task &&
		reflect.DeepEqual(a.Active().EndpointSpec, b.Active().EndpointSpec) && elastic.Sleeps(a) == elastic.Sleeps(b) && (a.Sleep == nil) == (b.Sleep == nil) &&
		reflect.DeepEqual(a.Active().TaskTemplate.Networks, b.Active().TaskTemplate.Networks) && exclusive(a) == exclusive(b) &&
		reflect.DeepEqual(a.Data, b.Data) && volumes.Single(a) == volumes.Single(b) && slices.Equal(a.OldPorts, b.OldPorts)
}

// workloadOf returns the identity and the policy of a hook or an attachment. It returns nil for other tasks, and for the hook of a
// service that was removed.
func workloadOf(v *store.View, t *store.Task) *policy.Workload {
	if !t.Hook() && !t.Attached() {
		return nil
	}
	s, found := netpolicy.Task(v, t)
	if !found {
		return nil
	}
	return &policy.Workload{ID: t.ID, Kind: s.Kind, Name: s.Name, Stack: s.Stack, Policy: s.Policy(v)}
}
