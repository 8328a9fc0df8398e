package storage

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"

	"github.com/meshd/meshd/orchestrator/volumes"
)

// Managers record no mark for a volume that is bound to a directory on a network share. If the share is not mounted, an empty directory
// takes its place. So a node goes on reporting a share that it has seen, and the managers tell all nodes that get a task with the volume.

// ShareFile is beside MarkFile. It has the directory of a volume if that was on a share when a task last started with it.
const ShareFile = "meshd-share"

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
func WasShare(home string) bool { return exists(filepath.Join(home, ShareFile)) }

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

// HasMark reports whether a volume has had the data of a service. home is the engine's directory for it.
func HasMark(home string) bool { return exists(filepath.Join(home, MarkFile)) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// MarkFile is beside the directory of a volume, so containers do not see it, and the engine removes it with the volume. Versions of level 2
// write the same file when they install data.
const MarkFile = "meshd-receipt"
