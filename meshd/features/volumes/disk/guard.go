package disk

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// The engine creates a missing volume without a word, and a database then initialises it and is healthy. So the node checks what the
// managers cannot know.

// A task waits at most nameTimeout for the first pass of a move, and looks after each namePoll.
const nameTimeout, namePoll = 5 * time.Minute, 100 * time.Millisecond

// Admit implements agent.Volumes.
func (n *Node) Admit(ctx context.Context, volumes []protocol.TaskVolume, starting bool) error {
	for _, v := range volumes {
		if v.Incoming && !starting {
			n.awaitName(ctx, v)
			continue
		}
		if err := n.journal.checkWhole(v.Name); err != nil {
			return err
		}
		if err := n.checkArrived(ctx, v.Name); err != nil {
			return err
		}
		if err := n.checkShare(ctx, v); err != nil {
			return err
		}
		if err := n.checkID(ctx, v); err != nil {
			return err
		}
		if err := n.checkNotAway(ctx, v, starting); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// awaitName waits until a move has created a volume. The container of the task would create it without the labels of the source.
func (n *Node) awaitName(ctx context.Context, v protocol.TaskVolume) {
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
	defer cancel()
	for v.Moving {
		if _, err := n.cfg.Engine.InspectVolume(ctx, v.Name); err == nil || !tick.Sleep(ctx, namePoll) {
			return
		}
	}
}

// lost reports whether a volume that was installed is gone, or was created again.
func (n *Node) lost(ctx context.Context, name string) (bool, error) {
	v, err := n.locate(ctx, name)
	return errdefs.IsNotFound(err) || err == nil && v.installedAt().IsZero(), ignoreNotFound(err)
}

// noteLost keeps tasks away from the lost volumes of an operation after it has ended.
func (n *Node) noteLost(ctx context.Context, r record) error {
	for name := range r.Ready {
		lost, err := n.lost(ctx, name)
		if lost && r.Phase == installed {
			err = n.markAway(name)
		}
		if err != nil && !errdefs.IsNotImplemented(err) {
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
		lost, err := n.lost(ctx, name)
		if lost {
			return unavailable("volume %s was removed from this node right after its data had arrived: if its disk is not mounted, mount it; otherwise run "+
				`"meshctl volume cancel %[1]s", and then import the old copy, restore a backup, `+
				`or give its data up with "meshctl volume release %[1]s"`, name)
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
	case v.Mark != "" && !v.Mark.External(): // the mark has matched, so the disk was only not mounted
	case v.Expected:
		return unavailable("the data of volume %s is no longer on this node: if \"meshctl volume ls --all-nodes\" shows it on another, "+
			"scale the service to 0, run \"meshctl volume release %[1]s\", and scale it up again; otherwise restore it", v.Name)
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
	return err == nil && v.storedID() == staleID, ignoreNotFound(err)
}

// Report implements agent.Volumes. It leaves out remnants, which would attract tasks.
func (n *Node) Report(ctx context.Context, all []protocol.Volume) (out protocol.VolumeReport, err error) {
	for _, v := range all {
		if inode(n.shareNote(ctx, v.Name)) != 0 { // or the empty directory would be recorded as the data
			v.Remote, v.Share = true, true
		}
		v.Mark, err = n.reportedID(ctx, v)
		if v.Mark != "" {
			v.Written, err = n.stampOf(ctx, v.Name)
		}
		if err != nil {
			return out, err
		}
		if remnant, err := n.remnant(ctx, v.Name); err != nil {
			return out, err
		} else if !remnant {
			out.Volumes = append(out.Volumes, v)
		}
	}
	n.forgetDirectories(all)
	away, err := n.noteDisk(ctx, all)
	if err != nil {
		return out, err
	}
	away = slices.AppendSeq(away, maps.Keys(n.journal.read().Away))
	slices.Sort(away)
	out.MovedAway = away[:min(len(away), protocol.MaxVolumes)]
	return out, nil
}
