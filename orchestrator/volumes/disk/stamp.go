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

// stampFile is beside markFile. It has a time at which tasks used the volume, so it shows when the disk has returned to a snapshot.
const stampFile = "meshd-written"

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
	return durable.WriteFile(filepath.Join(v.home, stampFile), []byte(at.Format(time.RFC3339Nano)))
}

// stampOf returns the stamp of a volume, or zero if it has none.
func (n *Node) stampOf(ctx context.Context, name string) (time.Time, error) {
	root, _, _, err := n.cfg.Engine.DataRoot(ctx)
	if err != nil {
		return time.Time{}, err
	}
	text, err := os.ReadFile(filepath.Join(root, "volumes", name, stampFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, err
	}
	at, _ := time.Parse(time.RFC3339Nano, string(text)) // with a damaged stamp, the volume counts as outdated
	return at, nil
}
