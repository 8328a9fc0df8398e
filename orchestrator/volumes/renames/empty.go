package renames

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Warnings names the volumes that a change gives a service empty, although their data seems to exist under another name. before is the spec
// until the change, or nil for a new service.
func Warnings(v *store.View, s *store.Service, before *swarm.ServiceSpec, changed time.Time) (out []string) {
	filled := func(c *store.Volume) bool { return !c.Stale && (!c.CreatedAt.After(changed) || c.Origin != "") }
	for _, m := range volumes.Writable(&s.Spec.TaskTemplate) {
		names := sources(s, m)
		if !onDisk(m) || len(names) == 0 || slices.ContainsFunc(v.VolumesNamed(names[0]), filled) {
			continue
		}
		var former []*store.Volume
		if before == nil {
			former = ofFormerSelf(v, s, names[0])
		} else {
			former = replaced(v, s, before, m)
		}
		former = slices.DeleteFunc(former, func(c *store.Volume) bool { return !filled(c) || c.Released || c.Missing || inUse(v, s, c.Name) })
		if len(former) == 0 {
			continue
		}
		c := former[max(0, slices.IndexFunc(former, func(c *store.Volume) bool { return len(c.Services) > 0 }))]
		source := c.Name
		if i := strings.LastIndex(source, "1"); i >= 0 && volumes.PerSlot(m) {
			source = source[:i] + "{{.Task.Slot}}" + source[i+1:]
		}
		out = append(out, fmt.Sprintf("service %s starts with the new, empty volume %s. If that comes from a rename, its data is still in volume %s on node %s: "+
			`mount that one instead, in a stack file with "name: %s" below the volume`, s.Spec.Name, names[0], c.Name, c.Hostname, source))
	}
	return out
}

// replaced returns the copies of the volumes whose place a new mount may take: those that had its target, or one that is gone.
func replaced(v *store.View, s *store.Service, before *swarm.ServiceSpec, m mount.Mount) (out []*store.Volume) {
	old := &store.Service{Service: swarm.Service{ID: s.ID, Spec: *before}}
	if mounts(old, sources(s, m)[0]) {
		return nil
	}
	for _, was := range volumes.Writable(&before.TaskTemplate) {
		kept := slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts, func(o mount.Mount) bool { return o.Target == was.Target })
		if names := sources(old, was); len(names) > 0 && (was.Target == m.Target || !kept) {
			out = append(out, v.VolumesNamed(names[0])...)
		}
	}
	return out
}

// ofFormerSelf returns the copies that may have the data for a volume of a new service, the most likely ones first.
func ofFormerSelf(v *store.View, s *store.Service, name string) []*store.Volume {
	var likely, possible []*store.Volume
	for _, c := range v.Volumes() {
		for _, owner := range c.Services {
			stack, sameVolume := strings.CutSuffix(c.Name, strings.TrimPrefix(name, s.Stack()))
			sameVolume = sameVolume && s.Stack() != "" && strings.HasPrefix(owner, stack+"_")
			switch {
			case c.Name == strings.ReplaceAll(name, s.Spec.Name, owner), sameVolume && owner == stack+"_"+shortName(s):
				likely = append(likely, c)
			case owner == s.Spec.Name, s.Stack() != "" && strings.HasPrefix(owner, s.Stack()+"_"):
				possible = append(possible, c)
			}
		}
	}
	return append(likely, possible...)
}

// inUse reports whether the advice to mount a volume would give it a second writer. The former self of s does not count if it has left the
// stack file, because that deploy then has to prune it.
func inUse(v *store.View, s *store.Service, name string) bool {
	return slices.ContainsFunc(v.Services(), func(o *store.Service) bool {
		left := o.Stack() != "" && o.Stack() == s.Stack() && o.SentIn != s.SentIn && alike(o, s)
		return !left && mounts(o, name)
	})
}

// mounts reports whether a service mounts a volume.
func mounts(s *store.Service, name string) bool {
	c := s.Spec.TaskTemplate.ContainerSpec
	return c != nil && slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return slices.Contains(sources(s, m), name) })
}
