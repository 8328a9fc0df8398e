package renames

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// LeftBehind names the data that a service could write to with a template, and no longer mounts after its rollback to a spec.
func LeftBehind(v *store.View, s *store.Service, from *swarm.TaskSpec, to *swarm.ServiceSpec) (out []string) {
	after := &store.Service{Service: swarm.Service{ID: s.ID, Spec: *to}}
	for _, m := range volumes.Writable(from) {
		names := sources(s, m)
		if len(names) == 0 || mounts(after, names[0]) {
			continue
		}
		data := names[0]
		if m.Type == mount.TypeVolume {
			copies := v.VolumesNamed(data)
			if len(copies) == 0 {
				continue
			}
			c := copies[max(0, slices.IndexFunc(copies, func(c *store.Volume) bool { return len(c.Services) > 0 }))]
			data = fmt.Sprintf("volume %s on node %s", c.Name, c.Hostname)
		}
		out = append(out, fmt.Sprintf("the rollback takes service %s away from its data in %s: "+
			"what it wrote there stays, and is back when you mount that at %s again", s.Spec.Name, data, m.Target))
	}
	return out
}

// LeftByFailure is like LeftBehind, for the tasks of a failed update that was rolled back.
func LeftByFailure(v *store.View, s *store.Service) []string {
	var newest *store.Task
	for t := range v.EachTaskOfService(s.ID) {
		if t.SpecVersion != s.SpecVersion && (newest == nil || t.Order().After(newest.Order())) {
			newest = t
		}
	}
	if newest == nil || newest.Status.ContainerStatus == nil || v.Spec(s.ID, newest.SpecVersion) == nil {
		return nil
	}
	return LeftBehind(v, s, &v.Spec(s.ID, newest.SpecVersion).Template, &s.Spec)
}
