package storage

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// hasStrayData reports whether an anonymous volume of a container has data, and another mount seems meant for that data. Such a volume
// was never adopted, for example because its task ended before the cluster had level 5. It may be the only copy.
func hasStrayData(c container.InspectResponse) bool {
	stray := func(m mount.Mount) bool {
		_, isKept := kept.Parse(m.Source)
		return !isKept && !m.ReadOnly && (m.Type == mount.TypeVolume && m.Source != "" || kept.MayBindData(m))
	}
	for _, m := range keepable(c) {
		if volumes.Anonymous(m.Name) && slices.ContainsFunc(c.HostConfig.Mounts, stray) &&
			(search{modified: engineTime(c.Created)}).finds(m.Source) {
			return true
		}
	}
	return false
}

// SparedVolumes returns the names of the anonymous volumes that releases up to 0.7 have kept for their data. A prune still spares them.
func (st *Store) SparedVolumes() (names []string) {
	files, _ := filepath.Glob(filepath.Join(st.SparedDir, "*.json")) // the pattern is valid
	for _, file := range files {
		names = append(names, strings.TrimSuffix(filepath.Base(file), ".json"))
	}
	return names
}
