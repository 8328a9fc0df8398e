package kept

import (
	"cmp"
	"maps"
	"path"
	"slices"

	"github.com/moby/moby/api/types/mount"
)

// Targets returns the paths at which a container would get anonymous volumes that can be kept, sorted. declared are the image's.
func Targets(declared map[string]struct{}, mounts []mount.Mount) (targets []string) {
	for p := range declared {
		p = path.Join("/", p)
		if indexOf(mounts, p) < 0 && !Scratch(p) {
			targets = append(targets, p)
		}
	}
	for _, m := range mounts {
		if Replaces(m) {
			targets = append(targets, path.Clean(m.Target))
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// Mount returns mounts with a named volume at a path, unless another mount has that. It does not modify its arguments.
func Mount(mounts []mount.Mount, name, target string, labels map[string]string) []mount.Mount {
	i := indexOf(mounts, target)
	if i >= 0 && !Replaces(mounts[i]) {
		return mounts
	}
	mounts = slices.Clone(mounts)
	if i < 0 {
		i, mounts = len(mounts), append(mounts, mount.Mount{Type: mount.TypeVolume, Target: target})
	}
	options := *cmp.Or(mounts[i].VolumeOptions, &mount.VolumeOptions{})
	own := options.Labels
	options.Labels = map[string]string{}
	maps.Copy(options.Labels, own)
	maps.Copy(options.Labels, labels)
	mounts[i].Source, mounts[i].VolumeOptions = name, &options
	return mounts
}

func indexOf(mounts []mount.Mount, target string) int {
	return slices.IndexFunc(mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == target })
}
