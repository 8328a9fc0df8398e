package volumes

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// Leaving returns why a copy has to move to another node without being asked to, or "" if it does not. c may be nil.
func Leaving(v *store.View, c *store.Volume) store.VolumeCause {
	if c == nil || c.Remote {
		return ""
	}
	n := v.Node(c.NodeID)
	if !n.Supports(capability.VolumeOps) {
		return ""
	}
	for _, owner := range c.Services {
		s := v.ServiceByName(owner)
		if s == nil {
			continue
		}
		cause := store.ByDrain
		if n.Spec.Availability != swarm.NodeAvailabilityDrain {
			if rules, err := placement.RulesOf(&s.Active().TaskTemplate); err != nil || placement.Match(rules.Constraints, n) {
				continue
			}
			cause = store.ByConstraint
		}
		if SlotVolumes(s, c.Name) != nil && Unmoved(v, c) == "" {
			return cause
		}
	}
	return ""
}

// Unmoved returns why neither a drain nor a constraint moves a copy, or "" if they do.
func Unmoved(v *store.View, c *store.Volume) string {
	if c.Missing {
		return `it is missing: restore it, or give it up with "meshctl volume release"`
	}
	why := `it has the data of ` + strings.Join(c.Services, ", ") + `, but belongs to no single replica now; "meshctl volume move" moves it`
	for _, owner := range c.Services {
		switch s := v.ServiceByName(owner); {
		case s == nil || SlotVolumes(s, c.Name) == nil:
		case slices.ContainsFunc(SlotVolumes(s, c.Name), kept.IsAnchor):
			return "service " + owner + " has written to a bind mount, which does not move"
		case len(devicesOf(s)) > 0:
			return "a volume of service " + owner + " is a directory or a device of the node: " + strings.Join(devicesOf(s), ", ")
		case SettingsOf(v, owner).Move:
			why = ""
		case requiresHome(v, s):
			return label.VolumeMove + " is false for service " + owner
		default:
			return "service " + owner + " may start anywhere without it"
		}
	}
	if why == "" && !v.Node(c.NodeID).Supports(capability.VolumeOps) {
		return "meshd on the node has no access to the engine's files"
	}
	return why
}

// devicesOf returns the directories and devices to which the volumes of a service are bound.
func devicesOf(s *store.Service) (paths []string) {
	for _, m := range OwnedBy(s, &s.Active().TaskTemplate) {
		if device := driverOf(m).Options["device"]; device != "" {
			paths = append(paths, device)
		}
	}
	return paths
}

// Stays reports whether a task may run on its node in spite of a drain or a constraint, because its volumes have yet to move.
func Stays(v *store.View, t *store.Task) bool {
	s, n := v.Service(t.ServiceID), v.Node(t.NodeID)
	if s == nil || !placement.Reached(n) || n.Stopping || global(s) || Finite(s) || t.Hook() {
		return false
	}
	names := mounted(v, t, func(m mount.Mount) bool { return single(s.Active().Mode) || PerSlot(m) || accompanies(v, s) })
	return slices.ContainsFunc(names, func(name string) bool { return Leaving(v, v.Volume(name, n.ID)) != "" })
}
