package disk

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func (n *Node) setAside(ctx context.Context, c call) (outcome, error) {
	if err := n.finishInstall(ctx, c.ID, c.report); err != nil {
		return outcome{}, err
	}
	c.reset()
	for _, name := range c.Volumes {
		if err := n.retire(ctx, c, name); err != nil {
			return outcome{}, err
		}
	}
	return n.outcome(c.ID), nil
}

// retire sets a stale copy aside, and removes its name from the engine.
func (n *Node) retire(ctx context.Context, c call, name string) error {
	if err := n.journal.checkWhole(name); err != nil {
		return err
	}
	v, err := n.locate(ctx, name)
	switch {
	case errdefs.IsNotFound(err):
		return n.markAway(name)
	case err != nil:
		return err
	case v.installedAt().After(c.Created), n.journal.record(c.ID).Left[name]:
		return nil // the name stands for other data by now
	}
	if err := n.checkIdle(ctx, v); err != nil {
		return err
	}
	if err := n.markAway(name); err != nil {
		return err
	}
	if err := v.setID(staleID); err != nil {
		return err
	}
	if err := n.keepStale(ctx, c.ID, v); err != nil {
		return err
	}
	if err := n.removeName(ctx, c.ID, v); err != nil {
		return err
	}
	return n.journal.save(c.ID, func(r *record) { r.Left = with(r.Left, name, true) })
}

func (n *Node) markAway(name string) error {
	return n.journal.update(func(s *state) { s.Away = with(s.Away, name, true) })
}

// removeName removes a volume whose data was set aside. It stays if a container that was created by hand has it, or if the engine would
// have to delete a fixed directory. No task starts on it then, see Admit.
func (n *Node) removeName(ctx context.Context, op string, v Volume) error {
	if awaited, err := n.awaited(ctx, op, v.Name); awaited || err != nil {
		return cmp.Or(err, v.create())
	}
	if v.fixed() && len(v.Options) == 0 {
		return nil
	}
	err := n.cfg.Engine.RemoveVolume(ctx, v.Name)
	if !errdefs.IsConflict(err) {
		return cmp.Or(ignoreNotFound(err), durable.SyncDir(filepath.Dir(v.home)))
	}
	users, failure := n.cfg.Engine.VolumeUsers(ctx, v.Name, v.Dir)
	if failure != nil || !slices.ContainsFunc(users, func(u storage.VolumeUser) bool { return u.TaskID == "" }) {
		return err
	}
	n.cfg.Logger.Warn("a container still has the name of a volume that has moved away", "volume", v.Name, "error", err)
	return v.create()
}

// keepStale gives the data of a volume a new name.
func (n *Node) keepStale(ctx context.Context, op string, v Volume) error {
	if empty(v.Dir) {
		return nil
	}
	if _, stamp, err := Measure(ctx, v.Dir); ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil || stamp != n.journal.record(op).Sent[v.Name] {
		if err := n.journal.save(op, func(r *record) { r.Changed = true }); err != nil {
			return err
		}
	}
	retired := func(r *record) *map[string]string { return &r.Retired }
	if v.external() { // the directory stays as it is
		_, err := n.asideVolume(ctx, op, v.Name, map[string]string{"type": "none", "o": "bind", "device": v.Dir}, retired)
		return err
	}
	dir, err := n.loosen(ctx, op, v)
	if err != nil {
		return err
	}
	kept, err := n.asideVolume(ctx, op, v.Name, nil, retired)
	if err != nil {
		return err
	}
	n.cfg.Logger.Info("setting stale volume aside", "volume", v.Name, "as", kept.Name, "operation", op)
	return moveData(dir, kept)
}

// loosen returns a directory with the data of a volume that can be renamed.
func (n *Node) loosen(ctx context.Context, op string, v Volume) (string, error) {
	if !v.fixed() {
		return v.Dir, nil
	}
	staged, err := n.staged(ctx, op, v.Name)
	if err != nil {
		return "", err
	}
	x := exchange{v, staged}
	_, err = x.copyFormer(ctx, unreported)
	return x.former(), err
}

// asideVolume returns the volume for the former data of another one. Its name is stored in a list of the operation's record before the
// volume exists, so that the next attempt finds it.
func (n *Node) asideVolume(
	ctx context.Context, op, of string, options map[string]string, list func(*record) *map[string]string,
) (Volume, error) {
	spec := storage.VolumeSpec{Labels: map[string]string{volumes.LabelFormer: of}, Options: options}
	if name := (*list(new(n.journal.record(op))))[of]; name != "" {
		if v, err := n.ensure(ctx, name, spec); err != nil || v.Bound() || empty(v.Dir) {
			return v, err
		}
	}
	name, err := n.freeName(ctx, of)
	if err == nil {
		err = n.journal.save(op, func(r *record) { *list(r) = with(*list(r), of, name) })
	}
	if err != nil {
		return Volume{}, err
	}
	return n.ensure(ctx, name, spec)
}

// freeName returns a name for the former data of a volume.
func (n *Node) freeName(ctx context.Context, of string) (string, error) {
	for at := time.Now().UTC(); ; at = at.Add(time.Second) {
		name := keptPrefix(of) + at.Format("20060102-150405")
		if _, err := n.cfg.Engine.InspectVolume(ctx, name); err != nil {
			return name, ignoreNotFound(err)
		}
	}
}

func (n *Node) outcome(op string) outcome {
	r := n.journal.record(op)
	return outcome{slices.Concat(slices.Sorted(maps.Values(r.Replaced)), slices.Sorted(maps.Values(r.Retired))), r.Changed}
}

// remove deletes a volume that was set aside, unless a container has it: somebody may have gone back to this data.
func (n *Node) remove(ctx context.Context, name string, _ func(Progress)) (none struct{}, err error) {
	v, err := n.locate(ctx, name)
	if err != nil {
		return none, ignoreNotFound(err)
	}
	if !strings.HasPrefix(name, keptPrefix(v.Labels[volumes.LabelFormer])) || !v.installedAt().IsZero() {
		return none, rpc.Errorf(errdefs.ErrFailedPrecondition, "volume %s does not have the data that was set aside", name)
	}
	users, err := n.cfg.Engine.VolumeUsers(ctx, name, v.Dir)
	if err != nil {
		return none, err
	}
	if len(users) > 0 {
		return none, rpc.Errorf(errdefs.ErrConflict, "container %s has volume %s", users[0].Name, name)
	}
	n.cfg.Logger.Info("removing expired volume", "volume", name)
	return none, ignoreNotFound(n.cfg.Engine.RemoveVolume(ctx, name))
}
