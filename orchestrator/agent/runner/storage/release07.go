package storage

// This file has what a cluster of release 0.7 still needs. Release 0.9 deletes it.

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// sparedIn07 reports whether release 0.7 keeps the anonymous volumes of a container: one has data, and another mount seems meant for that.
// No volume is adopted while the level is held, nor that of a task which has ended before.
func (st *Store) sparedIn07(c container.InspectResponse) bool {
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

// SparedVolumes returns the names of the anonymous volumes that release 0.7 has kept for their data. A prune still spares them.
func (st *Store) SparedVolumes() (names []string) {
	files, _ := filepath.Glob(filepath.Join(st.SparedDir, "*.json")) // the pattern is valid
	for _, file := range files {
		names = append(names, strings.TrimSuffix(filepath.Base(file), ".json"))
	}
	return names
}
