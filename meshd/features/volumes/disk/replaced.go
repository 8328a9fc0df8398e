package disk

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// A volume has no mark if it was recorded before level 3, or if its mark could not be written. Its task may arrive before the managers
// know that it is gone. The node then at least notices a disk that was replaced or is not mounted: a file among the engine's volumes has a
// random ID, and the journal says with which ID each volume was last seen.

// diskID returns the ID of the engine's directory for volumes, and gives it one if necessary. It is "" if meshd cannot use that directory.
func (n *Node) diskID(ctx context.Context) (string, error) {
	root, _, _, err := n.cfg.Engine.DataRoot(ctx)
	if err != nil {
		return "", err
	}
	n.marking.Lock()
	defer n.marking.Unlock()
	file := filepath.Join(root, "volumes", "@meshd-disk") // no volume can have this name
	id, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		id = []byte(rand.Text())
		err = durable.WriteFile(file, id)
	}
	if err != nil {
		n.cfg.Logger.Debug("cannot identify the disk with the volumes", "error", err)
		id = nil
	}
	return string(id), nil
}

// noteDisk records which volumes the present disk has. It returns the names of those that are missing together with their disk.
func (n *Node) noteDisk(ctx context.Context, all []protocol.Volume) (missing []string, err error) {
	before := n.journal.read().Disks
	if len(all)+len(before) == 0 || n.journal.damage != nil {
		return nil, nil
	}
	id, err := n.diskID(ctx)
	if err != nil && len(before) > 0 { // otherwise nothing can be missing, and the report must not depend on it
		return nil, err
	}
	disks := map[string]string{}
	for _, v := range all {
		disks[v.Name] = id
	}
	for name, last := range before {
		if _, exists := disks[name]; !exists && last != id {
			disks[name], missing = last, append(missing, name)
		}
	}
	if id != "" && !maps.Equal(disks, before) {
		if err := n.journal.update(func(s *state) { s.Disks = disks }); err != nil {
			n.cfg.Logger.Warn("cannot record the disk of volumes", "error", err) // a node that is full still has to report
		}
	}
	return missing, nil
}

// checkDisk returns an error if the data of a task is missing together with its disk.
func (n *Node) checkDisk(ctx context.Context, v protocol.TaskVolume) error {
	last := n.journal.read().Disks[v.Name]
	if !v.Expected || !v.Required || last == "" {
		return nil
	}
	if _, err := n.cfg.Engine.InspectVolume(ctx, v.Name); !errdefs.IsNotFound(err) {
		return err
	}
	if id, err := n.diskID(ctx); err != nil || id == last {
		return err
	}
	return unavailable("volume %s is missing, because the engine's data directory is new: mount its disk and restart the engine, or run "+
		"\"meshctl volume restore %[1]s\"; to start EMPTY, run \"docker volume create %[1]s\" on the node", v.Name)
}
