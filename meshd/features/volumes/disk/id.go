package disk

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// staleID is in that file once the volume is being set aside.
const staleID protocol.VolumeID = "stale"

// deviceID is that of all volumes that are file systems of their own. The engine starts no container if it cannot mount one.
const deviceID protocol.VolumeID = "device"

// storedID returns the content of MarkFile, or "" if there is none.
func (v Volume) storedID() protocol.VolumeID {
	text, _ := os.ReadFile(filepath.Join(v.home, storage.MarkFile))
	return protocol.VolumeID(text)
}

func (v Volume) setID(m protocol.VolumeID) error {
	return durable.WriteFile(filepath.Join(v.home, storage.MarkFile), []byte(m))
}

// installedAt returns the time of the operation that has installed a volume, or zero if none has.
func (v Volume) installedAt() time.Time { return v.storedID().InstalledAt() }

// mark returns the mark of a volume, or "" if it has none. The identity of an external directory shows whether its disk is mounted.
func (v Volume) mark() protocol.VolumeID {
	m := v.storedID()
	var dir unix.Statx_t
	if v.external() && unix.Statx(unix.AT_FDCWD, v.Dir, 0, unix.STATX_INO|unix.STATX_BTIME, &dir) == nil {
		m = m.In(dir.Ino, dir.Btime.Sec)
	}
	if !m.Valid() {
		return ""
	}
	return m
}

// idOf returns the mark of a volume, or "" if it has none or does not exist.
func (n *Node) idOf(ctx context.Context, name string) (protocol.VolumeID, error) {
	v, err := n.locate(ctx, name)
	switch {
	case errdefs.IsNotFound(err):
		return "", nil
	case errdefs.IsNotImplemented(err):
		return deviceID, nil
	case err != nil:
		return "", unavailable("cannot identify volume %s: %v", name, err)
	}
	return n.currentID(v, false), nil
}

// reportedID is like markOf, but asks the engine only about volumes that may have a mark. A node may have thousands of others.
func (n *Node) reportedID(ctx context.Context, v protocol.Volume) (protocol.VolumeID, error) {
	root, _, _, err := n.cfg.Engine.DataRoot(ctx)
	plain := v.Options == volumes.Checksum("local", nil)
	if v.Remote || err == nil && plain && inode(filepath.Join(root, "volumes", v.Name, storage.MarkFile)) == 0 {
		return "", nil
	}
	return n.idOf(ctx, v.Name)
}

// Mark implements agent.Volumes.
func (n *Node) Mark(ctx context.Context, name string) protocol.VolumeID {
	v, err := n.locate(ctx, name)
	if errdefs.IsNotImplemented(err) {
		return deviceID
	} else if err != nil {
		return ""
	}
	n.marking.Lock()
	defer n.marking.Unlock()
	if inode(filepath.Join(v.home, storage.MarkFile)) == 0 && n.journal.checkWhole(name) == nil {
		if err := v.setID(protocol.NewVolumeID()); err != nil {
			n.cfg.Logger.Warn("cannot mark volume", "volume", name, "error", err)
			return ""
		}
	}
	if err := v.noteShare(false); err != nil {
		n.cfg.Logger.Warn("cannot record the network share of volume", "volume", name, "error", err)
	}
	return n.currentID(v, true)
}

// checkID returns an error unless a volume has the data of a task. The managers learn of the loss with the next report.
func (n *Node) checkID(ctx context.Context, v protocol.TaskVolume) error {
	if v.Mark == "" {
		return n.checkDisk(ctx, v)
	}
	if found, err := n.idOf(ctx, v.Name); err != nil || v.Mark.Matches(found) {
		if found.External() {
			located, _ := n.locate(ctx, v.Name) // an empty result has no use to note
			n.currentID(located, true)
		}
		return err
	}
	return unavailable(`volume %s is missing on this node: mount its disk, or run "meshctl volume restore %[1]s", `+
		`or give its data up with "meshctl volume release %[1]s"`, v.Name)
}

// OpenMarked is like Open, but returns an error if another volume has taken the name. want may be empty.
func (n *Node) OpenMarked(ctx context.Context, name string, want protocol.VolumeID) (Volume, error) {
	v, err := n.Open(ctx, name)
	if err == nil && !want.Matches(n.currentID(v, false)) {
		err = rpc.Errorf(errdefs.ErrFailedPrecondition, "volume %s is missing on its node, which has another volume with that name", name)
	}
	return v, err
}
