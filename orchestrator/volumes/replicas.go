package volumes

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// Replicas that write to one named volume own it together, and so run on one node.

// OwnedBy returns the volumes of a template that belong to the slots of a service, alone or together.
func OwnedBy(s *store.Service, template *swarm.TaskSpec) []mount.Mount {
	template = WithKept(s, template)
	owned := Owned(s.Active().Mode, template)
	if s.Data.Guarded && !s.Data.Separate {
		owned = append(owned, joint(s.Active(), template)...)
	}
	return owned
}

// Joint returns the volumes of a spec that its replicas own together, unless they have separate copies already.
func Joint(spec *swarm.ServiceSpec) []mount.Mount { return joint(spec, &spec.TaskTemplate) }

// joint returns the volumes to which several replicas write, unless their spec asks for a copy on each node.
func joint(spec *swarm.ServiceSpec, template *swarm.TaskSpec) []mount.Mount {
	if spec.Mode.Replicated == nil || single(spec.Mode) || spreads(spec) {
		return nil
	}
	return slices.DeleteFunc(Owned(swarm.ServiceMode{Replicated: &swarm.ReplicatedService{}}, template), func(m mount.Mount) bool {
		return PerSlot(m) || kept.LogOrCache(m.Target)
	})
}

// spreads reports whether a spec says that its replicas are meant for different nodes.
func spreads(spec *swarm.ServiceSpec) bool {
	p, e := cmp.Or(spec.TaskTemplate.Placement, &swarm.Placement{}), cmp.Or(spec.EndpointSpec, &swarm.EndpointSpec{})
	return p.MaxReplicas > 0 || len(p.Preferences) > 0 || spec.Labels[label.Volume] == Anywhere ||
		slices.ContainsFunc(e.Ports, func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost }) ||
		slices.ContainsFunc(spec.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost })
}

// jointNames returns the names of the volumes that the replicas of a service own together.
func jointNames(s *store.Service) []string {
	if !s.Data.Guarded || s.Data.Separate {
		return nil
	}
	return expandAll(s, joint(s.Active(), WithKept(s, &s.Spec.TaskTemplate)), 1)
}

// SplitVolumes returns the volumes that the replicas of a service would own together, if they did not have separate copies already.
// Joining them would hide all copies but one.
func SplitVolumes(v *store.View, s *store.Service) []string {
	return slices.DeleteFunc(expandAll(s, joint(&s.Spec, WithKept(s, &s.Spec.TaskTemplate)), 1), func(name string) bool {
		copies := slices.DeleteFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return c.Remote || c.Stale || c.Released })
		used := slices.DeleteFunc(slices.Clone(copies), func(c *store.Volume) bool {
			return !slices.ContainsFunc(Users(v, c.NodeID, []string{name}), func(t *store.Task) bool {
				return t.ServiceID == s.ID && tasklife.Started(t)
			})
		})
		copies = slices.DeleteFunc(copies, func(c *store.Volume) bool { return c.Blank && !slices.Contains(used, c) })
		owned := slices.ContainsFunc(copies, func(c *store.Volume) bool { return len(c.Services) > 0 })
		return len(copies) < 2 || !s.Data.Separate && len(used) < 2 && (len(used) == 1 || owned)
	})
}

// awaitsReport returns a volume of several replicas that is bound to a directory, while their first task has yet to show whether that
// is on a network share. Otherwise it returns "".
func (l Locator) awaitsReport(s *store.Service) string {
	for _, m := range joint(s.Active(), &s.Spec.TaskTemplate) {
		for _, name := range expandAll(s, []mount.Mount{m}, 1) {
			reported := slices.ContainsFunc(l.view.VolumesNamed(name), func(c *store.Volume) bool { return c.Options != 0 || c.Remote })
			if driverOf(m).Options["device"] != "" && !reported && slices.Contains(jointNames(s), name) &&
				len(nodesOf(l.view, s, []string{name})) > 0 {
				return name
			}
		}
	}
	return ""
}

// claimsJointly reports whether the replicas of a service own a volume together, or will when they start.
func claimsJointly(v *store.View, s *store.Service) bool {
	return slices.ContainsFunc(jointNames(s), func(name string) bool { return claims(v, s, name) })
}
