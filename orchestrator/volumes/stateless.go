package volumes

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Stateless reports whether a service has a published port or a route, and its tasks have nothing of their own: no data, address, port
// of their node, device or role. It is false until nodes watch for its data.
func Stateless(s *store.Service) bool {
	spec, c := &s.Spec, s.Spec.TaskTemplate.ContainerSpec
	if !s.Data.Guarded || c == nil || !protocol.UsesIngress(spec.EndpointSpec) && !label.AsksHTTP(spec.Labels) {
		return false
	}
	writable := func(m mount.Mount) bool {
		return !m.ReadOnly && m.Type != mount.TypeTmpfs || strings.HasPrefix(m.Target, label.WritableFiles)
	}
	own := label.IsOn(spec.Labels[label.StableIP]) || label.IsOn(spec.Labels[label.Fence]) ||
		spec.Labels[label.Primary]+c.Labels[label.Devices] != "" || len(protocol.HostPorts(spec.EndpointSpec)) > 0
	onHost := slices.ContainsFunc(spec.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool {
		return n.Target == network.NetworkHost
	})
	return !own && !onHost && len(s.Data.Kept) == 0 && !slices.ContainsFunc(c.Mounts, writable)
}

// DefaultOrder returns the order of a service's updates and rollbacks where it names none.
func DefaultOrder(s *store.Service) swarm.UpdateOrder {
	u := s.Spec.UpdateConfig
	if !Stateless(s) || label.IsOn(s.Spec.Labels[label.Once]) || u != nil && u.Order == swarm.UpdateOrderStopFirst {
		return swarm.UpdateOrderStopFirst
	}
	return swarm.UpdateOrderStartFirst
}
