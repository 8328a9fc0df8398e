package disk

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Managers record no mark for a volume that is bound to a directory on a network share. If the share is not mounted, an empty directory
// takes its place. So a node goes on reporting a share that it has seen, and the managers tell all nodes that get a task with the volume.

// shareFile is beside markFile. It has the directory of a volume if that was on a share when a task last started with it.
const shareFile = "meshd-share"

// shareTypes begins the types of the file systems that several machines are known to mount. All others are local, because a task that
// stays on its node does less harm than one that starts without its data. FUSE also has local ones, such as mergerfs.
var shareTypes = strings.Fields(`nfs cifs smb ceph glusterfs davfs lustre gfs2 ocfs2
	fuse.blobfuse fuse.ceph fuse.cubefs fuse.gcsfuse fuse.geesefs fuse.glusterfs fuse.goofys fuse.juicefs fuse.lizardfs fuse.mfs
	fuse.mountpoint-s3 fuse.objectivefs fuse.rclone fuse.s3fs fuse.seaweedfs fuse.sshfs`)

// IsShare reports whether a type of file system is known to be shared.
func IsShare(fsType string) bool {
	return slices.ContainsFunc(shareTypes, func(prefix string) bool { return strings.HasPrefix(fsType, prefix) })
}

// InMemory reports whether a type of file system loses its files in a reboot.
func InMemory(fsType string) bool { return fsType == "tmpfs" || fsType == "ramfs" }

// MayBeShare reports whether versions up to 0.5 take a type of file system for shared. Volumes that they have used so stay so.
func MayBeShare(fsType string) bool { return IsNetwork(map[string]string{"type": fsType}) }

// IsNetwork reports whether the options of a local volume name a network file system.
func IsNetwork(options map[string]string) bool {
	return !volumes.OnOwnDisk("local", options) && !InMemory(options["type"])
}

// WasShare reports whether a volume has been used on a share. home is the engine's directory for it.
func WasShare(home string) bool { return inode(filepath.Join(home, shareFile)) != 0 }

// NetworkPath returns the server and the path of a directory on a network file system, or "" if it is on none. With assume, all file
// systems count that may be shared.
func NetworkPath(dir string, assume bool) string {
	if m := MountOf(dir); IsShare(m.FSType) || assume && MayBeShare(m.FSType) {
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

// noteShare writes shareFile, or removes it if the data has moved to a disk of this node. elsewhere says that other nodes have a share.
func (v Volume) noteShare(elsewhere bool) error {
	file, dir := filepath.Join(v.home, shareFile), v.Options["device"]
	noted := WasShare(v.home)
	switch shared := v.bound() && NetworkPath(dir, noted || elsewhere) != ""; {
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
func (n *Node) checkShare(ctx context.Context, v protocol.TaskVolume) error {
	file := n.shareNote(ctx, v.Name)
	noted, err := os.ReadFile(file)
	if err != nil && inode(file) != 0 {
		return unavailable("cannot check whether the network share of volume %s is mounted: %v", v.Name, err)
	}
	dir := cmp.Or(string(noted), v.Share)
	if dir == "" || NetworkPath(dir, len(noted) > 0) != "" {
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
