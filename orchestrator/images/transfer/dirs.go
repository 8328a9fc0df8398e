package transfer

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/system"
)

// Names of containerd's plugins, and of their directories.
const contentDir, snapshotter = "io.containerd.content.v1.content", "io.containerd.snapshotter.v1"

// rootSetting matches the data directory in containerd's configuration file.
var rootSetting = regexp.MustCompile(`(?m)^root\s*=\s*["']([^"']+)["']`)

func usesContainerd(info system.Info) bool {
	return slices.Contains(info.DriverStatus, [2]string{"driver-type", snapshotter})
}

// Dirs returns the directories that hold an engine's images and build cache. Each may be on a disk of its own.
func Dirs(info system.Info) []string {
	if usesContainerd(info) {
		for _, root := range containerdRoots(info) {
			if _, err := os.Stat(filepath.Join(root, contentDir)); err == nil {
				return []string{filepath.Join(root, snapshotter+"."+info.Driver), filepath.Join(root, contentDir)}
			}
		}
	}
	return []string{info.DockerRootDir}
}

// containerdRoots returns the places where containerd may have its data, the most likely first. The engine does not report that.
func containerdRoots(info system.Info) (roots []string) {
	if info.Containerd != nil {
		if root := rootInUse(info.Containerd.Address); root != "" {
			roots = append(roots, root)
		}
	}
	configured := "/var/lib/containerd"
	config, _ := os.ReadFile("/etc/containerd/config.toml") // it is optional
	if m := rootSetting.FindSubmatch(config); m != nil {
		configured = string(m[1])
	}
	own := filepath.Join(info.DockerRootDir, "containerd", "daemon") // the engine has started containerd
	return slices.Compact(append(roots, own, filepath.Join(filepath.Dir(info.DockerRootDir), "containerd"), configured))
}
