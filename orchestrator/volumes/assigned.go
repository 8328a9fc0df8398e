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
		out = append(out, protocol.TaskVolume{
			Name: name, Writes: slices.Contains(Written(v, t), name),
			Expected: c != nil && len(c.Services) > 0 && s.Spec.Labels[label.Volume] != Anywhere,
			Pinned:   isPinned(v, s) && slices.Contains(inEngine, name),
			Incoming: incoming, Moving: incoming && op.Action == store.MoveVolumes,
		})
	}
	return out
}

// misplaced reports whether a copy has owners although its node has lost it or passed it on, as after "swarm restore" of an earlier state. Its
// record has to stay, or the tasks might start with an empty volume.
func misplaced(c *store.Volume, report protocol.VolumeReport) bool {
	_, moved := slices.BinarySearch(report.MovedAway, c.Name)
	return moved && len(c.Services) > 0
}
