package storage

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"golang.org/x/sys/unix"
)

// A container's labels and addresses are those of one task, so it cannot be started for another. Instead, the writable layers of two
// containers change places. That is atomic, takes no time, and also keeps what the task has deleted.

// inheritedAttribute is on the layer that is passed on. So it is found again after a crash, and after a task that never started.
const inheritedAttribute = "trusted.meshd.inherited"

// Inherit implements agent.Keepers. It does nothing if the image has changed, if the other container still runs, or if the engine's storage
// is not an overlay file system.
func (st *Store) Inherit(ctx context.Context, id string, from []string) error {
	if len(from) == 0 {
		return nil
	}
	own, err := st.inspect(ctx, id)
	if err != nil {
		return err
	}
	to, err := st.layerOf(ctx, own)
	if to == "" || isInherited(to) {
		return err
	}
	giver, layer, err := st.giverAmong(ctx, from)
	if layer == "" || giver.Image != own.Image || giver.State.Running || st.Lives(giver.ID) {
		return err
	}
	if err := unix.Setxattr(layer, inheritedAttribute, []byte("1"), 0); err != nil {
		return fmt.Errorf("take over the files of the previous container: %w", err)
	}
	return exchange(layer, to)
}

// giverAmong returns the first container that has run or inherited, with its layer. That is "" if there is none.
func (st *Store) giverAmong(ctx context.Context, ids []string) (c container.InspectResponse, layer string, err error) {
	for _, id := range ids {
		c, err = st.inspect(ctx, id)
		if errdefs.IsNotFound(err) {
			continue
		} else if err == nil {
			layer, err = st.layerOf(ctx, c)
		}
		if err != nil || c.State.Status != container.StateCreated || isInherited(layer) {
			return c, layer, err
		}
	}
	return c, "", nil
}

func isInherited(layer string) bool {
	_, err := unix.Getxattr(layer, inheritedAttribute, nil)
	return err == nil
}

// layerOf returns the directory with the writable layer of a container, or "" if it has none that meshd can reach.
func (st *Store) layerOf(ctx context.Context, c container.InspectResponse) (dir string, err error) {
	if c.GraphDriver != nil {
		dir = c.GraphDriver.Data["UpperDir"]
	}
	if dir == "" && c.Driver == "overlayfs" {
		dir, err = st.snapshotOf(ctx, c)
	}
	if !visible(dir) {
		dir = ""
	}
	return dir, err
}
