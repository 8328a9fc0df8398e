package volumes

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// A task follows the volumes that it mounts but cannot own, because it only reads them or is one of several replicas. It runs where a
// single replica owns them.

// firstDeploy is how long a new service may be taken from a volume that it writes to. The docker client creates the services of a
// stack one by one, so the owner of the volume may come last.
const firstDeploy = 2 * time.Minute

// accompanies reports whether the tasks of a service go to the volumes of others. They do not if they cannot all run on one node.
func accompanies(v *store.View, s *store.Service) bool {
	if !bound(v, s) {
		return false
	}
	r, p, e := s.Spec.Mode.Replicated, s.Spec.TaskTemplate.Placement, s.Spec.EndpointSpec
	if r == nil || single(s.Spec.Mode) {
		return true
	}
	onHost := func(p swarm.PortConfig) bool {
		return p.PublishMode == swarm.PortConfigPublishModeHost && p.PublishedPort != 0
	}
	hostNetwork := func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost }
	return (p == nil || p.MaxReplicas == 0 || p.MaxReplicas >= *r.Replicas) && (e == nil || !slices.ContainsFunc(e.Ports, onHost)) &&
		!slices.ContainsFunc(s.Spec.TaskTemplate.Networks, hostNetwork)
}

// firstTask returns a task like that in the first slot of a service's newest version. It is not stored.
func firstTask(s *store.Service) *store.Task {
	return &store.Task{Task: swarm.Task{ServiceID: s.ID, Slot: 1}, SpecVersion: s.SpecVersion}
}

// common returns the volumes that all tasks of a service mount.
func common(v *store.View, s *store.Service) []string {
	return mounted(v, firstTask(s), func(m mount.Mount) bool { return !mentions(m, ".Node") && !PerSlot(m) })
}

// sharers returns the bound services that mount a volume.
func (l Locator) sharers(name string) []*store.Service {
	v := l.view
	if _, known := l.shared[name]; !known {
		candidates := v.ServicesMounting(name)
		prefix, _, _ := strings.Cut(name, ".") // the name of a kept volume begins with its owner's, whose spec does not have it
		if owner := v.ServiceByName(prefix); owner != nil && !slices.Contains(candidates, owner) {
			candidates = append(candidates, owner)
		}
		l.shared[name] = slices.DeleteFunc(candidates, func(s *store.Service) bool {
			return !Has(s) || !bound(v, s) || !slices.Contains(common(v, s), name)
		})
	}
	return l.shared[name]
}

// claims reports whether a volume belongs to the single replica of a service, or will when that starts.
func claims(v *store.View, s *store.Service, name string) bool {
	return slices.Contains(namesOf(s, &s.Spec.TaskTemplate, 1), name) && !slices.ContainsFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return c.Remote })
}

// anchors reports whether a copy keeps a replica on its node.
func anchors(v *store.View, c *store.Volume) bool {
	return slices.ContainsFunc(c.Services, func(owner string) bool {
		s := v.ServiceByName(owner)
		return bound(v, s) && SlotVolumes(s, c.Name) != nil
	})
}

// hasHeir reports whether a single replica is going to take over a copy from a removed service, as after a rename.
func (l Locator) hasHeir(c *store.Volume) bool {
	v := l.view
	return slices.ContainsFunc(c.Services, func(owner string) bool { return v.ServiceByName(owner) == nil }) &&
		slices.ContainsFunc(l.sharers(c.Name), func(s *store.Service) bool {
			return claims(v, s, c.Name) && ownedBy(v, s, c.Name) == nil && allowedBy(v, &s.Spec.TaskTemplate)(c)
		})
}

// followed returns the copies of others to which a task has to go, and the nodes that it prefers. It ignores the volumes in own.
func (l Locator) followed(t *store.Task, own []string) (found []candidates, near []string) {
	v, s := l.view, l.view.Service(t.ServiceID)
	if global(s) {
		return nil, nil
	}
	for _, name := range portable(v, t) {
		if slices.Contains(own, name) {
			continue
		}
		allowed := allowedBy(v, &v.Spec(s.ID, t.SpecVersion).Template)
		copies := slices.DeleteFunc(slices.Clone(l.ownedCopies(name)), func(c *store.Volume) bool { return !allowed(c) })
		copies = prefer(copies, func(c *store.Volume) bool { return slices.Contains(c.Services, s.Spec.Name) })
		copies = prefer(copies, func(c *store.Volume) bool { return anchors(v, c) })
		copies = prefer(copies, func(c *store.Volume) bool { return c.NodeID == l.PreviousNode(t) })
		if len(copies) == 0 {
			copies = l.promised(name, t)
		}
		if len(copies) == 0 {
			continue
		}
		switch c := copies[0]; {
		case accompanies(v, s) && (len(c.Services) == 0 || anchors(v, c) || l.hasHeir(c) || label.InProject(s.Spec.TaskTemplate.ContainerSpec)):
			if l.keeps(t, name) {
				near = append(near, l.PreviousNode(t))
			} else {
				found = append(found, candidates{ofOther, copies})
			}
		case slices.Contains(c.Services, s.Spec.Name): // it was scaled up, or only reads now
			if t.Hook() || l.holder(s, c.NodeID) == t.Slot {
				near = append(near, c.NodeID)
			}
		case bound(v, s) && (single(s.Active().Mode) || l.PreviousNode(t) == c.NodeID): // the owner was scaled up, or removed
			near = append(near, c.NodeID)
		case belongsTo(v, s, c) && l.holder(s, c.NodeID) == t.Slot: // it was renamed and scaled up
			near = append(near, c.NodeID)
		}
	}
	return found, near
}

// keeps reports whether the last task in a slot had a separate copy of a volume that may hold data.
func (l Locator) keeps(t *store.Task, name string) bool {
	c := l.view.Volume(name, l.PreviousNode(t))
	if c == nil || c.Released || c.Stale || len(c.Services) > 0 {
		return false
	}
	age := time.Since(l.view.Service(t.ServiceID).CreatedAt)
	return c.Appeared.IsZero() || age > firstDeploy && slices.Contains(Written(l.view, t), name)
}

// promised returns the copy of a volume that the task of another service or slot is about to own, if t may join it. The copy is not stored.
func (l Locator) promised(name string, t *store.Task) []*store.Volume {
	v := l.view
	if !accompanies(v, v.Service(t.ServiceID)) {
		return nil
	}
	allowed := allowedBy(v, &v.Spec(t.ServiceID, t.SpecVersion).Template)
	for _, s := range l.sharers(name) {
		if s.ID == t.ServiceID && !slices.Contains(jointNames(s), name) || !claims(v, s, name) {
			continue
		}
		for _, id := range nodesOf(v, s, []string{name}) {
			if c := (&store.Volume{Name: name, NodeID: id, Hostname: nodeName(v, id)}); allowed(c) {
				return []*store.Volume{c}
			}
		}
	}
	return nil
}

// nodesOf returns the nodes of those tasks of a service that run with one of the volumes or are about to, the newest task first.
func nodesOf(v *store.View, s *store.Service, names []string) (ids []string) {
	tasks := slices.DeleteFunc(v.TasksOfService(s.ID), func(t *store.Task) bool {
		return !tasklife.Wanted(t) || !tasklife.Placed(t) || tasklife.Ended(t) || !overlap(Mounted(v, t), names)
	})
	slices.SortFunc(tasks, func(a, b *store.Task) int { return b.Order().Compare(a.Order()) })
	for _, t := range tasks {
		ids = append(ids, t.NodeID)
	}
	return ids
}

// holder returns which of several replicas stays with the data that their service has on a node: one that is or was there, or else the
// first one without a node.
func (l Locator) holder(s *store.Service, nodeID string) int {
	key := [2]string{s.ID, nodeID}
	if _, known := l.holders[key]; !known {
		distance := func(t *store.Task) int {
			return slices.Index([]bool{t.NodeID == nodeID, t.NodeID == "" && l.PreviousNode(t) == nodeID, t.NodeID == "", true}, true)
		}
		tasks := slices.DeleteFunc(l.view.TasksOfService(s.ID), func(t *store.Task) bool { return !tasklife.Wanted(t) || t.Hook() })
		if len(tasks) == 0 {
			return 1
		}
		l.holders[key] = slices.MinFunc(tasks, func(a, b *store.Task) int {
			return cmp.Or(cmp.Compare(distance(a), distance(b)), cmp.Compare(a.Slot, b.Slot))
		}).Slot
	}
	return l.holders[key]
}

// HasData reports whether a task mounts a copy that its service owns.
func HasData(v *store.View, t *store.Task) bool {
	s := v.Service(t.ServiceID)
	return s != nil && slices.ContainsFunc(Mounted(v, t), func(name string) bool {
		c := v.Volume(name, t.NodeID)
		return c != nil && belongsTo(v, s, c)
	})
}
