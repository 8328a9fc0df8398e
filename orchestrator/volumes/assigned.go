package volumes

import (
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Assigned returns what the node of a task has to know of its volumes.
func Assigned(v *store.View, t *store.Task) (out []protocol.TaskVolume) {
	s := v.Service(t.ServiceID)
	if s == nil {
		return nil
	}
	inEngine := mounted(v, t, func(m mount.Mount) bool { return driverOf(m).Options["device"] == "" })
	for _, name := range Mounted(v, t) {
		c, op := v.Volume(name, t.NodeID), v.VolumeOp(t.AheadOf)
		incoming := op != nil && slices.Contains(op.Volumes, name)
		var want protocol.VolumeID
		var share string
		if bound(v, s) && irreplaceable(v, c) {
			want = c.Mark
		} else if bound(v, s) {
			share = shareOf(v, t, name)
		}
		out = append(out, protocol.TaskVolume{
			Name: name, Mark: want, Share: share, Writes: slices.Contains(Written(v, t), name),
			Expected: c != nil && len(c.Services) > 0 && s.Spec.Labels[label.Volume] != Anywhere,
			Required: requiresHome(v, s) && slices.Contains(inEngine, name),
			Incoming: incoming, Moving: incoming && op.Action == store.MoveVolumes,
		})
	}
	return out
}

// shareOf returns the directory to which a task's volume is bound, if any node has that on a network share. Otherwise it returns "".
func shareOf(v *store.View, t *store.Task, name string) string {
	for _, m := range v.Spec(t.ServiceID, t.SpecVersion).Template.ContainerSpec.Mounts {
		dir := driverOf(m).Options["device"]
		if dir == "" || !slices.Contains(mounted(v, t, func(o mount.Mount) bool { return o.Target == m.Target }), name) {
			continue
		}
		options := checksumOf(m)
		if slices.ContainsFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return c.Share && c.Options == options }) {
			return dir
		}
	}
	return ""
}
