package render

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
)

// heldByVolumes reports whether an operation on volumes may have stopped tasks of a service, so that requests should wait.
func heldByVolumes(v *store.View, s *store.Service) bool {
	return slices.ContainsFunc(volumeSources(s), func(source string) bool {
		ops := v.VolumeOpsOn(source)
		if strings.Contains(source, "{{") {
			ops = v.VolumeOps()
		}
		return slices.ContainsFunc(ops, func(op *store.VolumeOp) bool { return stopsTasks(op) && concerns(op, s) })
	})
}

// stopsTasks reports whether the tasks of an operation may be stopped or starting. After a stop, a backup returns to copying.
func stopsTasks(op *store.VolumeOp) bool {
	return op != nil && (op.Phase == store.OpHolding || op.Phase == store.OpStarting || op.Phase == store.OpCopying && op.Action == store.BackUpVolumes)
}

func concerns(op *store.VolumeOp, s *store.Service) bool {
	return op.Service == s.Spec.Name || slices.ContainsFunc(volumeSources(s), func(name string) bool { return slices.Contains(op.Volumes, name) })
}

// volumeSources returns the names of the volumes of a service whose requests pass the HTTP proxy. They may be templates.
func volumeSources(s *store.Service) (names []string) {
	if c := s.Active().TaskTemplate.ContainerSpec; c != nil {
		for _, m := range c.Mounts {
			if m.Type == mount.TypeVolume && elastic.Proxied(s.Active().Labels) {
				names = append(names, m.Source)
			}
		}
	}
	return names
}

// HoldChanges adds to changed the services for which a commit may have changed protocol.Service.Held.
func HoldChanges(v *store.View, commit store.Commit, changed map[string]bool) {
	var services []*store.Service
	for _, e := range commit.Events {
		old, _ := e.Old.(*store.VolumeOp)
		next, _ := e.New.(*store.VolumeOp)
		if stopsTasks(old) == stopsTasks(next) {
			continue
		}
		if services == nil {
			services = slices.DeleteFunc(v.Services(), func(s *store.Service) bool { return len(volumeSources(s)) == 0 })
		}
		for _, s := range services {
			if concerns(e.Object().(*store.VolumeOp), s) {
				changed[s.ID] = true
			}
		}
	}
}
