package disk

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
)

// stampFile is beside MarkFile. It has a time at which tasks used the volume, so it shows when the disk has returned to a snapshot.
const stampFile = "meshd-written"

// formerStampFile has the stamp before that. A power cut may leave stampFile empty, if the disk confirms writes too early.
const formerStampFile = stampFile + ".before"

// Stamp implements agent.Volumes.
func (n *Node) Stamp(ctx context.Context, name string, at time.Time) error {
	v, err := n.locate(ctx, name)
	if errdefs.IsNotImplemented(err) {
		return nil
	} else if err != nil {
		return ignoreNotFound(err)
	}
	var home, data unix.Stat_t
	if err := errors.Join(unix.Stat(v.home, &home), unix.Stat(v.Dir, &data)); err != nil || home.Dev != data.Dev {
		return err // a stamp says nothing about another disk
	}
	path, former := filepath.Join(v.home, stampFile), filepath.Join(v.home, formerStampFile)
	if present, _ := readStamp(path); !present.IsZero() {
		// A link keeps the content that is on the disk already. A file system without links must still get its stamps.
		_ = os.Remove(former)
		_ = os.Link(path, former)
	}
	return durable.WriteFile(path, []byte(at.Format(time.RFC3339Nano)))
}

// stampOf returns the stamp of a volume, or zero if it has none.
func (n *Node) stampOf(ctx context.Context, name string) (time.Time, error) {
	root, _, _, err := n.cfg.Engine.DataRoot(ctx)
	if err != nil {
		return time.Time{}, err
	}
	home := filepath.Join(root, "volumes", name)
	at, err := readStamp(filepath.Join(home, stampFile))
	if err == nil && at.IsZero() {
		at, err = readStamp(filepath.Join(home, formerStampFile))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, nil
	}
	return at, err
}

// readStamp returns the time in a file, or zero if the file is damaged.
func readStamp(path string) (time.Time, error) {
	text, err := os.ReadFile(path)
	at, _ := time.Parse(time.RFC3339Nano, string(text))
	return at, err
}
