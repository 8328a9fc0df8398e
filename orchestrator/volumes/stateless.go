package volumes

import (
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Stateless reports whether a service has a published port or a route, and its tasks have nothing of their own: no data, address, port
// of their node, device or role. It is false below level 5, where nodes do not watch for data.
func Stateless(s *store.Service) bool {
	spec, c := &s.Spec, s.Spec.TaskTemplate.ContainerSpec
	if !s.Data.Guarded || c == nil || !protocol.UsesIngress(spec.EndpointSpec) && !label.AsksHTTP(spec.Labels) {
		return false
	}
	writable := func(m mount.Mount) bool { return !m.ReadOnly && m.Type != mount.TypeTmpfs }
	own := label.IsOn(spec.Labels[label.StableIP]) || label.IsOn(spec.Labels[label.Fence]) ||
		spec.Labels[label.Primary]+c.Labels[label.Devices] != "" || len(protocol.HostPorts(spec.EndpointSpec)) > 0
	return !own && len(s.Data.Kept) == 0 && !slices.ContainsFunc(c.Mounts, writable)
}
