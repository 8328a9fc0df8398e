package disk

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// The engine creates a missing volume without a word, and a database then initialises it and is healthy. So the node checks what the
// managers cannot know.

// Admit implements agent.Volumes.
func (n *Node) Admit(ctx context.Context, volumes []protocol.TaskVolume, starting bool) error {
	for _, v := range volumes {
		if v.Incoming && !starting {
			continue
		}
		if err := n.journal.checkWhole(v.Name); err != nil {
			return err
		}
		if err := n.checkArrived(ctx, v.Name); err != nil {
			return err
		}
		if err := n.checkNotAway(ctx, v, starting); err != nil {
			return err
		}
	}
	return nil
}

// checkArrived returns an error if a volume was pruned between its install and the end of the operation.
func (n *Node) checkArrived(ctx context.Context, name string) error {
	for _, r := range n.journal.read().Operations {
		if _, has := r.Ready[name]; !has || r.Phase != installed || time.Since(r.Saved) > abandonAfter {
			continue
		}
		v, err := n.locate(ctx, name)
		if errdefs.IsNotFound(err) || err == nil && v.installedAt().IsZero() {
			return unavailable("volume %s was removed from this node right after its data had arrived", name)
		}
		return err
	}
	return nil
}

// checkNotAway returns an error if the managers have forgotten that a volume has moved away, as after "swarm restore". Otherwise a
// task may start afresh.
func (n *Node) checkNotAway(ctx context.Context, v protocol.TaskVolume, starting bool) error {
	switch remnant, err := n.remnant(ctx, v.Name); {
	case err != nil || !n.journal.movedAway(v.Name):
		return err
	case v.Expected:
		return unavailable("the data of volume %s has moved to another node: scale the service to 0, run \"meshctl volume release %[1]s\", and scale it up again", v.Name)
	case remnant:
		return unavailable("the data of volume %s has moved to another node: to start without it, remove the volume and its containers from this node", v.Name)
	case v.Writes && starting:
		return n.journal.update(func(s *state) { s.Away = without(s.Away, v.Name) })
	}
	return nil
}

// remnant reports whether a name has remained of a stale copy, because the engine could not remove it.
func (n *Node) remnant(ctx context.Context, name string) (bool, error) {
	if !n.journal.movedAway(name) {
		return false, nil
	}
	v, err := n.locate(ctx, name)
	if errdefs.IsNotImplemented(err) {
		return false, nil
	}
	return err == nil && v.receipt() == staleReceipt, ignoreNotFound(err)
}

// Report implements agent.Volumes. It leaves out remnants, which would attract tasks.
func (n *Node) Report(ctx context.Context, all []protocol.Volume) (out protocol.VolumeReport, err error) {
	for _, v := range all {
		if remnant, err := n.remnant(ctx, v.Name); err != nil {
			return out, err
		} else if !remnant {
			out.Volumes = append(out.Volumes, v)
		}
	}
	away := slices.Sorted(maps.Keys(n.journal.read().Away))
	out.MovedAway = away[:min(len(away), protocol.MaxVolumes)]
	return out, nil
}
