package disk

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Managers record no mark for a volume that is bound to a directory on a network share. If the share is not mounted, an empty directory
// takes its place. So the node itself remembers that there was one.

// shareFile is beside markFile. It has the directory of a volume if that was on a share when a task last started with it.
const shareFile = "meshd-share"

// IsNetwork reports whether the options of a local volume name a network file system.
func IsNetwork(options map[string]string) bool {
	return !volumes.OnOwnDisk("local", options) && options["type"] != "tmpfs" && options["type"] != "ramfs"
}

// NetworkPath returns the server and the path of a directory on a network file system, or "" if it is on none.
func NetworkPath(dir string) string {
	if m := MountOf(dir); IsNetwork(map[string]string{"type": m.FSType}) {
		return filepath.Join(m.Source, m.Root, strings.TrimPrefix(dir, m.Mountpoint))
	}
	return ""
}

// MountOf returns the mount that has a directory.
func MountOf(dir string) (nearest mountinfo.Info) {
	mounts, _ := mountinfo.GetMounts(mountinfo.ParentsFilter(dir)) // without the table, the directory counts as local
	for _, m := range mounts {
		if Below(dir, m.Mountpoint) && len(m.Mountpoint) >= len(nearest.Mountpoint) {
			nearest = *m
		}
	}
	return nearest
}

// Below reports whether a path is parent, or below it.
func Below(path, parent string) bool {
	return parent != "" && (path == parent || strings.HasPrefix(path, strings.TrimSuffix(parent, "/")+"/"))
}

// noteShare writes shareFile, or removes it if the data has moved to a disk of this node.
func (v Volume) noteShare() error {
	file, dir := filepath.Join(v.home, shareFile), v.Options["device"]
	switch shared, noted := v.bound() && NetworkPath(dir) != "", inode(file) != 0; {
	case shared && !noted:
		return durable.WriteFile(file, []byte(dir))
	case noted && !shared && hasFiles(v.Dir):
		return os.Remove(file)
	}
	return nil
}

// shareNote returns the path of a volume's shareFile.
func (n *Node) shareNote(ctx context.Context, name string) string {
	root, _, _, _ := n.cfg.Engine.DataRoot(ctx) // the agent runs no task before it is known, and the IDs do not matter
	return filepath.Join(root, "volumes", name, shareFile)
}

// checkShare returns an error if the share of a volume is gone, unless files were put in its place.
func (n *Node) checkShare(ctx context.Context, name string) error {
	file := n.shareNote(ctx, name)
	noted, err := os.ReadFile(file)
	if err != nil && inode(file) != 0 {
		return unavailable("cannot check whether the network share of volume %s is mounted: %v", name, err)
	}
	if dir := string(noted); dir != "" && NetworkPath(dir) == "" && !hasFiles(dir+"/") { // the slash follows a link
		return unavailable(`%s is empty, because its network share is not mounted: mount it; `+
			`to start EMPTY, remove the service and run "meshctl volume rm %s"`, dir, name)
	}
	return nil
}
