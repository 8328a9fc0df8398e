package plan

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// stack returns the stack of the service. Stacks often share a network, and
// `docker stack deploy` adds each service's short name there as an alias. If two stacks have a service db, the name
// resolves to the one in the client's own stack.
func (s *share) stack() string { return s.service.Labels[store.StackLabel] }

// ownZones returns the IDs of the zones with the names of a task's own stack. It adds zones that contain only a part of
// a network to zones.
func ownZones(zones map[string]dns.Zone, a protocol.Assignment, nodes map[string]node, parts map[string]*part) []string {
	if a.Task.Spec.ContainerSpec == nil {
		return nil
	}
	stack := a.Task.Spec.ContainerSpec.Labels[store.StackLabel]
	if stack == "" {
		return nil
	}
	var own []string
	for _, at := range a.Task.NetworksAttachments {
		p := parts[at.Network.ID]
		if p == nil || p.names == nil {
			continue
		}
		switch p.names.sizes[stack] {
		case 0:
		case len(p.names.shares):
			own = append(own, at.Network.ID)
		default:
			id := at.Network.ID + "/" + stack
			zones[id] = p.names.ofStack(stack, nodes)
			own = append(own, id)
		}
	}
	return own
}

// ofStack returns the zone with the names of a stack's services and their tasks.
func (z *zoneNames) ofStack(stack string, nodes map[string]node) dns.Zone {
	zone, ok := z.stacks[stack]
	if !ok {
		var ids []string
		for id, s := range z.shares {
			if s.stack() == stack {
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		zone = dns.Zone{Names: z.join(ids, nodes, 0), Reverse: map[netip.Addr]string{}, Network: z.zone.Network}
		z.stacks[stack] = zone
	}
	return zone
}
