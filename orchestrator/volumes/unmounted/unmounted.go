// Package unmounted finds the volumes that an image declares and a service does not mount. The engine gives each container a new
// anonymous volume there, so the next task starts without the data.
package unmounted

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
)

// Started begins the status message of a running task that has a Warning.
const Started = "started, but "

// StaysAwake begins the error in the status of a running task whose service must not sleep.
const StaysAwake = "stays awake: "

// Veto returns that error for the paths of a task's anonymous volumes.
func Veto(paths []string) string {
	return fmt.Sprintf(StaysAwake+"sleep would lose the data in %.200s. Mount a named volume there, or a tmpfs if the data is disposable", strings.Join(paths, " and "))
}

// Find returns the declared paths without a mount, sorted. A mount of a parent or a subdirectory does not count, but an anonymous volume
// or a tmpfs does. strays are the targets of the mounts that may have been meant for these paths.
func Find(declared map[string]struct{}, mounts []mount.Mount) (paths, strays []string) {
	for p := range declared {
		paths = append(paths, path.Join("/", p))
	}
	slices.Sort(paths)
	paths = slices.Compact(paths)
	for _, m := range mounts {
		if i := slices.Index(paths, path.Clean(m.Target)); i >= 0 {
			paths = slices.Delete(paths, i, i+1)
		} else if KeepsData(m) {
			strays = append(strays, path.Clean(m.Target))
		}
	}
	return paths, strays
}

// KeepsData reports whether a mount seems to be for data that outlives its task. Sockets and configuration are often bound without
// "readonly", and managers can tell them only by their names.
func KeepsData(m mount.Mount) bool {
	configuration := path.Ext(m.Target) != "" || strings.Contains(m.Target, "/etc/")
	return m.Source != "" && !m.ReadOnly && (m.Type == mount.TypeVolume || m.Type == mount.TypeBind && !configuration)
}

// DataMounted reports whether a mount keeps data, at one of the declared paths if there are any.
func DataMounted(declared map[string]struct{}, mounts []mount.Mount) bool {
	kept := slices.DeleteFunc(slices.Clone(mounts), func(m mount.Mount) bool { return !KeepsData(m) })
	_, strays := Find(declared, kept)
	return len(strays) < len(kept) || len(declared) == 0 && len(kept) > 0
}

// Warning returns a text if a mount seems to miss a declared path, and otherwise "". A service that mounts one declared path may not use
// the others, so these count only if they hide a part of a mount.
func Warning(declared map[string]struct{}, mounts []mount.Mount) string {
	paths, strays := Find(declared, mounts)
	if all, _ := Find(declared, nil); len(paths) < len(all) {
		paths = slices.DeleteFunc(paths, func(p string) bool {
			return !slices.ContainsFunc(strays, func(parent string) bool { return strings.HasPrefix(p, parent+"/") })
		})
	}
	if len(paths) == 0 || len(strays) == 0 {
		return ""
	}
	return fmt.Sprintf("its image declares VOLUME %.200s, and the service mounts %.200s instead. Data in that VOLUME is not backed up, and each new task "+
		"starts without it. Mount a volume at exactly that path, or one without a source if the data is disposable",
		strings.Join(paths, " "), strings.Join(strays, ", "))
}

// Data is an anonymous volume at such a path to which a task has written.
type Data struct {
	Volume, Path, Service string
	// Container is an ID, or empty if the container was removed.
	Container string `json:"-"`
	Running   bool   `json:"-"`
	// Ran is how long the task has run.
	Ran time.Duration
	// Strays are as in Find. Without any, the service does not try to keep data.
	Strays []string
	// Filled says that the volume was empty when the task was allowed to sleep.
	Filled bool `json:",omitempty"`
}
