package disk

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// An install first does all that may fail, without touching the volumes. Then it records the phase installing, after which there is no way
// back. It takes the former data out of all volumes before it puts new data into any. The engine cannot start a container while the
// directory of a volume is missing, so not even one that was started by hand sees a database's new tables with its old log.

// exchange is a volume with its staging copy.
type exchange struct{ live, staged Volume }

func (n *Node) install(ctx context.Context, c call) (outcome, error) {
	switch n.journal.record(c.ID).Phase {
	case ended:
		return outcome{}, errEnded
	case staging:
		if err := n.beginInstall(ctx, c); err != nil {
			return outcome{}, err
		}
	case installing, installed:
	}
	c.receivers = nil
	err := n.finishInstall(ctx, c.ID, c.report)
	return n.outcome(c.ID), err
}

func (n *Node) beginInstall(ctx context.Context, c call) error {
	copies := map[string]ready{}
	var all []exchange
	for _, name := range c.Volumes {
		r, is := n.journal.record(c.ID).Ready[name]
		staged, err := n.staged(ctx, c.ID, name)
		if err != nil {
			return err
		}
		if !is || inode(staged.Dir) != r.Inode {
			return rpc.Errorf(errdefs.ErrFailedPrecondition, "the node has no complete copy of volume %s", name)
		}
		if spec, given := c.Specs[name]; given && r.Stamp == "" {
			r.Spec = spec
		}
		x, err := n.exchangeOf(ctx, c.ID, name, r)
		if err != nil {
			return err
		}
		copies[name], all = r, append(all, x)
	}
	for _, x := range all {
		if err := n.prepare(ctx, c, x); err != nil {
			return err
		}
	}
	n.protect(ctx, c)
	n.marking.Lock() // Mark must not overwrite the mark of the new data
	defer n.marking.Unlock()
	return n.journal.save(c.ID, func(r *record) { r.Phase, r.Created, r.Ready = installing, c.Created, copies })
}

// exchangeOf returns a volume with its staging copy. It creates the volume if it is missing.
func (n *Node) exchangeOf(ctx context.Context, op, name string, r ready) (x exchange, err error) {
	if x.staged, err = n.staged(ctx, op, name); err != nil {
		return x, err
	}
	if x.live, err = n.ensure(ctx, name, r.Spec); err == nil && r.Stamp != "" {
		err = checkMovable(x.live.VolumeSpec, name)
	}
	return x, err
}

// ensure returns a volume, which it creates if it is missing.
func (n *Node) ensure(ctx context.Context, name string, spec storage.VolumeSpec) (Volume, error) {
	if v, err := n.locate(ctx, name); !errdefs.IsNotFound(err) {
		return v, err
	}
	if err := spec.Check(name); err != nil {
		return Volume{}, err
	}
	if err := n.cfg.Engine.CreateVolume(ctx, name, spec); err != nil {
		return Volume{}, err
	}
	return n.locate(ctx, name)
}

// prepare checks that the data of a volume can be replaced.
func (n *Node) prepare(ctx context.Context, c call, x exchange) error {
	if err := n.checkIdle(ctx, x.live); err != nil {
		return err
	}
	if x.live.fixed() {
		return x.prepareOverwrite(ctx, c.report)
	}
	return nil
}

// finishInstall completes an install that has begun. Each of its steps can be repeated.
func (n *Node) finishInstall(ctx context.Context, op string, report func(Progress)) error {
	r := n.journal.record(op)
	if r.Phase != installing {
		return nil
	}
	names := slices.Sorted(maps.Keys(r.Ready))
	err := n.supersede(ctx, r.Created, names)
	if err == nil {
		err = n.exchangeAll(ctx, op, r, names, report)
	}
	if err == nil {
		err = n.journal.update(func(s *state) {
			s.Away = without(s.Away, names...)
			s.change(op, func(r *record) { r.Phase = installed })
		})
	}
	if err != nil {
		return unavailable("the new data is not completely in place yet: %v", err)
	}
	n.cfg.Logger.Info("new data installed", "volumes", names, "operation", op, "kept", n.outcome(op).Kept)
	return nil
}

// supersede takes volumes out of earlier installs that could not be completed.
func (n *Node) supersede(ctx context.Context, created time.Time, names []string) error {
	for op, r := range n.journal.read().Operations {
		if r.Phase != installing || !r.Created.Before(created) || len(without(r.Ready, names...)) == len(r.Ready) {
			continue
		}
		if err := n.hold(ctx, op, func(context.Context, *job) error { return n.unready(op, names...) }); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) exchangeAll(ctx context.Context, op string, r record, names []string, report func(Progress)) error {
	var pending []exchange
	for _, name := range names {
		x, err := n.exchangeOf(ctx, op, name, r.Ready[name])
		switch {
		case err != nil:
			return err
		case inode(x.staged.Dir) != 0:
			if err := n.takeOut(ctx, op, x); err != nil {
				return err
			}
			pending = append(pending, x)
		case !x.live.installedAt().Equal(r.Created) || inode(x.live.Dir) != r.Ready[name].Inode && inode(x.spent()) == 0:
			return fmt.Errorf("the new data of volume %s was removed", name)
		}
	}
	for _, x := range pending {
		if err := x.putIn(ctx, r.Created, report); err != nil {
			return err
		}
	}
	return nil
}

// takeOut sets the former data of a volume aside.
func (n *Node) takeOut(ctx context.Context, op string, x exchange) error {
	if err := n.checkIdle(ctx, x.live); err != nil {
		return err
	}
	dir := x.live.Dir
	if x.live.fixed() {
		dir = x.former()
	}
	if err := unix.Rmdir(dir); err == nil || os.IsNotExist(err) {
		return nil
	}
	kept, err := n.asideVolume(ctx, op, x.live.Name, nil, func(r *record) *map[string]string { return &r.Replaced })
	if err != nil {
		return err
	}
	return moveData(dir, kept)
}

// putIn makes the staging copy the data of the volume.
func (x exchange) putIn(ctx context.Context, created time.Time, report func(Progress)) error {
	if err := x.live.setID(protocol.VolumeIDOfInstall(created)); err != nil {
		return err
	}
	if x.live.fixed() {
		return x.overwrite(ctx, report)
	}
	return moveData(x.staged.Dir, x.live)
}

// moveData makes a directory that of a volume, whose own must be empty or missing.
func moveData(dir string, to Volume) error {
	if err := durable.SyncDir(filepath.Dir(to.home)); err != nil { // the engine does not sync a new volume
		return err
	}
	return rename(dir, to.Dir)
}

// rename renames a directory durably. Unlike os.Rename, it replaces an empty one.
func rename(from, to string) error {
	if err := unix.Rename(from, to); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return cmp.Or(durable.SyncDir(filepath.Dir(to)), durable.SyncDir(filepath.Dir(from)))
}
