package volumes

import (
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxExpanded limits what the templates in the mounts of a task may yield, in bytes.
const maxExpanded = 1 << 20

// MountsOf returns how tasks will mount the volumes of an operation on op.To, by name and with their templates expanded.
func MountsOf(v *store.View, op *store.VolumeOp) map[string]mount.Mount {
	tasks := Followers(v, op)
	if s := v.ServiceByName(op.Service); s != nil {
		tasks = append(tasks, nextTask(s, 0))
	}
	out := map[string]mount.Mount{}
	for _, t := range slices.Backward(tasks) {
		s := v.Service(t.ServiceID)
		spec := WithKept(s, &s.Active().TaskTemplate).ContainerSpec
		if spec == nil {
			continue
		}
		expanded, err := placeholder.NewExpander(valuesOf(v, On(t, op.To)), maxExpanded, nil).ExpandSpec(swarm.ContainerSpec{Mounts: spec.Mounts})
		for _, m := range expanded.Mounts {
			if err == nil && m.Type == mount.TypeVolume && slices.Contains(op.Volumes, m.Source) {
				out[m.Source] = m
			}
		}
	}
	return out
}
