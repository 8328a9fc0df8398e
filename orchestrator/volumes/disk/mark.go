package disk

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/mark"
)

// markFile is beside the directory of a volume, so containers do not see it, and the engine removes it with the volume. Versions of level 2
// write the same file when they install data.
const markFile = "meshd-receipt"

// staleMark is in that file once the volume is being set aside.
const staleMark mark.Mark = "stale"

// deviceMark is that of all volumes that are file systems of their own. The engine starts no container if it cannot mount one.
const deviceMark mark.Mark = "device"

// HasMark reports whether a volume has had the data of a service. home is the engine's directory for it.
func HasMark(home string) bool { return inode(filepath.Join(home, markFile)) != 0 }

// storedMark returns the content of markFile, or "" if there is none.
func (v Volume) storedMark() mark.Mark {
	text, _ := os.ReadFile(filepath.Join(v.home, markFile))
	return mark.Mark(text)
}

func (v Volume) setMark(m mark.Mark) error {
	return durable.WriteFile(filepath.Join(v.home, markFile), []byte(m))
}

// installedAt returns the time of the operation that has installed a volume, or zero if none has.
func (v Volume) installedAt() time.Time { return v.storedMark().InstalledAt() }

// mark returns the mark of a volume, or "" if it has none. The identity of an external directory shows whether its disk is mounted.
func (v Volume) mark() mark.Mark {
	m := v.storedMark()
	var dir unix.Statx_t
	if v.external() && unix.Statx(unix.AT_FDCWD, v.Dir, 0, unix.STATX_INO|unix.STATX_BTIME, &dir) == nil {
		m = m.In(dir.Ino, dir.Btime.Sec)
	}
	if !m.Valid() {
		return ""
	}
	return m
}

// markOf returns the mark of a volume, or "" if it has none or does not exist.
func (n *Node) markOf(ctx context.Context, name string) (mark.Mark, error) {
	v, err := n.locate(ctx, name)
	switch {
	case errdefs.IsNotFound(err):
		return "", nil
	case errdefs.IsNotImplemented(err):
		return deviceMark, nil
	case err != nil:
		return "", unavailable("cannot identify volume %s: %v", name, err)
	}
	return n.currentMark(v, false), nil
}

// reportedMark is like markOf, but asks the engine only about volumes that may have a mark. A node may have thousands of others.
func (n *Node) reportedMark(ctx context.Context, v protocol.Volume) (mark.Mark, error) {
	root, _, _, err := n.cfg.Engine.DataRoot(ctx)
	plain := v.Options == volumes.Checksum("local", nil)
	if v.Remote || err == nil && plain && inode(filepath.Join(root, "volumes", v.Name, markFile)) == 0 {
		return "", nil
	}
	return n.markOf(ctx, v.Name)
}

// Mark implements agent.Volumes.
func (n *Node) Mark(ctx context.Context, name string) mark.Mark {
	v, err := n.locate(ctx, name)
	if errdefs.IsNotImplemented(err) {
		return deviceMark
	} else if err != nil {
		return ""
	}
	n.marking.Lock()
	defer n.marking.Unlock()
	if inode(filepath.Join(v.home, markFile)) == 0 && n.journal.checkWhole(name) == nil {
		if err := v.setMark(mark.New()); err != nil {
			n.cfg.Logger.Warn("cannot mark volume", "volume", name, "error", err)
			return ""
		}
	}
	if err := v.noteShare(false); err != nil {
		n.cfg.Logger.Warn("cannot record the network share of volume", "volume", name, "error", err)
	}
	return n.currentMark(v, true)
}

// checkMark returns an error unless a volume has the data of a task. The managers learn of the loss with the next report.
func (n *Node) checkMark(ctx context.Context, v protocol.TaskVolume) error {
	if v.Mark == "" {
		return n.checkDisk(ctx, v)
	}
	if found, err := n.markOf(ctx, v.Name); err != nil || v.Mark.Matches(found) {
		if found.External() {
			located, _ := n.locate(ctx, v.Name) // an empty result has no use to note
			n.currentMark(located, true)
		}
		return err
	}
	return unavailable(`volume %s is missing on this node: mount its disk, or run "meshctl volume restore %[1]s", `+
		`or give its data up with "meshctl volume release %[1]s"`, v.Name)
}

// OpenMarked is like Open, but returns an error if another volume has taken the name. want may be empty.
func (n *Node) OpenMarked(ctx context.Context, name string, want mark.Mark) (Volume, error) {
	v, err := n.Open(ctx, name)
	if err == nil && !want.Matches(n.currentMark(v, false)) {
		err = rpc.Errorf(errdefs.ErrFailedPrecondition, "volume %s is missing on its node, which has another volume with that name", name)
	}
	return v, err
}
