package disk

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// noteShare writes ShareFile, or removes it if the data has moved to a disk of this node. elsewhere says that other nodes have a share.
func (v Volume) noteShare(elsewhere bool) error {
	file, dir := filepath.Join(v.home, storage.ShareFile), v.Options["device"]
	noted := storage.WasShare(v.home)
	switch shared := v.Bound() && storage.NetworkPath(dir, noted || elsewhere) != ""; {
	case shared && !noted:
		return durable.WriteFile(file, []byte(dir))
	case noted && !shared && hasFiles(v.Dir):
		return os.Remove(file)
	}
	return nil
}

// shareNote returns the path of a volume's ShareFile.
func (n *Node) shareNote(ctx context.Context, name string) string {
	root, _, _, _ := n.cfg.Engine.DataRoot(ctx) // the agent runs no task before it is known, and the IDs do not matter
	return filepath.Join(root, "volumes", name, storage.ShareFile)
}

// checkShare returns an error if the share of a volume is gone, unless files were put in its place.
func (n *Node) checkShare(ctx context.Context, v protocol.TaskVolume) error {
	file := n.shareNote(ctx, v.Name)
	noted, err := os.ReadFile(file)
	if err != nil && inode(file) != 0 {
		return unavailable("cannot check whether the network share of volume %s is mounted: %v", v.Name, err)
	}
	dir := cmp.Or(string(noted), v.Share)
	if dir == "" || storage.NetworkPath(dir, len(noted) > 0) != "" {
		return nil
	}
	if !hasFiles(dir + "/") { // the slash follows a link
		return unavailable("%s is empty, because its network share is not mounted: mount it; "+
			"to start EMPTY, give the service another volume or path", dir)
	}
	if located, err := n.locate(ctx, v.Name); err == nil && v.Share != "" { // otherwise the container has yet to create it
		return located.noteShare(true)
	}
	return nil
}
