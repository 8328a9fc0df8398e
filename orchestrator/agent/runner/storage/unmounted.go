package storage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
)

// maxSpared limits the spared volumes of a path of a replica, because a restart loop would fill the disk.
const maxSpared = 3

// spared is the record of an anonymous volume that was not removed with its container. The engine cannot label or rename it.
type spared struct {
	unmounted.Data
	Replica string
}

// Empty reports whether the volume of a mount can be read, and has no entry.
func Empty(m container.MountPoint) bool {
	_, err := os.Stat(m.Source)
	return err == nil && m.Driver == "local" && !HasData(m.Source)
}

// SpareIfFilled makes an empty anonymous volume outlive its container if it gets data, as it may while its task falls asleep. It returns
// false if the volume is not empty, if an earlier task of the service has filled its own, or if it cannot promise that.
func (st *Store) SpareIfFilled(ctx context.Context, service string, m container.MountPoint) bool {
	if empty := Empty(m); !empty || st.watched(m) {
		return empty
	}
	all, err := st.UnmountedData(ctx)
	filled := slices.ContainsFunc(all, func(d unmounted.Data) bool { return d.Filled && d.Service == service && d.Path == m.Destination })
	return !filled && errors.Join(err, os.MkdirAll(st.SparedDir, 0o700)) == nil && durable.WriteFile(st.watchFile(m), nil) == nil
}

func (st *Store) watchFile(m container.MountPoint) string {
	return filepath.Join(st.SparedDir, m.Name+".watched")
}

func (st *Store) watched(m container.MountPoint) bool {
	_, err := os.Stat(st.watchFile(m))
	return err == nil
}

func (st *Store) sparedFile(volume string) string {
	return filepath.Join(st.SparedDir, volume+".json")
}

// UnmountedData returns what tasks have written to volumes of their images, including the spared ones.
func (st *Store) UnmountedData(ctx context.Context) (out []unmounted.Data, err error) {
	list, err := st.Engine.Containers(ctx, engine.TaskFilter())
	if err != nil {
		return nil, err
	}
	for _, c := range list {
		if st.TaskOf(c.ID) == "" || !slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return volumes.Anonymous(m.Name) }) {
			continue
		}
		res, err := st.Engine.API().ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if err != nil && !errdefs.IsNotFound(err) {
			return out, engine.Classify(err)
		}
		out = append(out, st.unmountedData(res.Container)...)
	}
	for _, s := range st.sparedRecords(ctx) {
		out = append(out, s.Data)
	}
	return out, nil
}

func (st *Store) unmountedData(c container.InspectResponse) (out []unmounted.Data) {
	if c.Config == nil || c.HostConfig == nil || c.State == nil || c.State.Status == container.StateCreated {
		return nil
	}
	paths, strays := unmounted.Find(c.Config.Volumes, c.HostConfig.Mounts)
	for _, m := range c.Mounts {
		filled := st.watched(m) && !Empty(m)
		declared := slices.Contains(paths, path.Join("/", m.Destination)) && volumes.Anonymous(m.Name)
		if filled || declared && writtenSince(m.Source, engineTime(c.Created)) {
			out = append(out, unmounted.Data{
				Volume: m.Name, Path: m.Destination, Service: c.Config.Labels[engine.LabelServiceName], Container: c.ID, Running: c.State.Running, Strays: strays,
				Ran: cmp.Or(engineTime(c.State.FinishedAt), time.Now()).Sub(engineTime(c.State.StartedAt)), Filled: filled,
			})
		}
	}
	return out
}

// engineTime returns the zero time for a text that is not set.
func engineTime(text string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at
}

// writtenSince reports whether a directory has data that is newer than its container, or cannot be read. Files that the engine has copied
// from the image keep their times.
func writtenSince(dir string, created time.Time) (written bool) {
	_ = filepath.Walk(dir, func(_ string, f fs.FileInfo, err error) error { // the function returns no error
		if written = err != nil || f.Mode().IsRegular() && f.Size() > 0 && f.ModTime().Unix() >= created.Unix(); written {
			return filepath.SkipAll
		}
		return nil
	})
	return written
}

// RemoveContainer removes the container of a task and its anonymous volumes, except for those with data that seems meant for another mount,
// and those of SpareIfFilled.
func (st *Store) RemoveContainer(ctx context.Context, id string, force bool) error {
	res, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return err
	}
	c := res.Container
	if st.BeforeRemove != nil && c.Config != nil {
		st.BeforeRemove(ctx, id, c.Config.Labels)
	}
	keep := slices.DeleteFunc(st.unmountedData(c), func(d unmounted.Data) bool { return len(d.Strays) == 0 && !d.Filled })
	_, err = st.Engine.API().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: force, RemoveVolumes: len(keep) == 0})
	if err != nil {
		return err
	}
	for _, m := range c.Mounts {
		_ = os.Remove(st.watchFile(m)) // it rarely exists
	}
	if len(keep) == 0 {
		return nil
	}
	replica := strings.TrimSuffix(c.Config.Labels[engine.LabelTaskName], "."+c.Config.Labels[engine.LabelTaskID])
	for _, m := range c.Mounts {
		if i := slices.IndexFunc(keep, func(d unmounted.Data) bool { return d.Volume == m.Name }); i >= 0 {
			st.spare(ctx, spared{keep[i], replica})
		} else if volumes.Anonymous(m.Name) && !slices.ContainsFunc(c.HostConfig.Mounts, func(asked mount.Mount) bool { return asked.Source == m.Name }) {
			st.removeAnonymous(ctx, m.Name)
		}
	}
	return nil
}

// spare records a volume. If there are too many, it removes those whose tasks ran for the shortest time.
func (st *Store) spare(ctx context.Context, s spared) {
	st.Log.Warn("anonymous volume with data kept", "volume", s.Volume, "task", s.Replica, "path", s.Path)
	file := st.sparedFile(s.Volume)
	data, err := json.Marshal(s)
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), durable.WriteFile(file, data)); err != nil {
		st.Log.Warn("cannot record anonymous volume", "volume", s.Volume, "error", err)
	}
	same := slices.DeleteFunc(st.sparedRecords(ctx), func(o spared) bool { return o.Replica != s.Replica || o.Path != s.Path })
	slices.SortFunc(same, func(a, b spared) int { return cmp.Compare(b.Ran, a.Ran) })
	for _, o := range same[min(len(same), maxSpared):] {
		st.Log.Warn("too many anonymous volumes kept, removing one", "volume", o.Volume, "task", o.Replica)
		st.removeAnonymous(ctx, o.Volume)
	}
}

func (st *Store) removeAnonymous(ctx context.Context, name string) {
	if _, err := st.Engine.API().VolumeRemove(ctx, name, client.VolumeRemoveOptions{}); err != nil && !errdefs.IsNotFound(err) {
		st.Log.Warn("cannot remove anonymous volume", "volume", name, "error", err)
	}
}

// SparedVolumes returns the names of the anonymous volumes that were kept for their data.
func (st *Store) SparedVolumes(ctx context.Context) (names []string) {
	for _, s := range st.sparedRecords(ctx) {
		names = append(names, s.Volume)
	}
	return names
}

// sparedRecords returns the records, and removes those whose volumes are gone.
func (st *Store) sparedRecords(ctx context.Context) (out []spared) {
	files, _ := filepath.Glob(st.sparedFile("*")) // the pattern is valid
	for _, file := range files {
		var s spared
		if data, err := os.ReadFile(file); err != nil || json.Unmarshal(data, &s) != nil {
			continue
		}
		if _, err := st.InspectVolume(ctx, s.Volume); errdefs.IsNotFound(err) {
			_ = os.Remove(file) // the next call tries again
		} else {
			out = append(out, s)
		}
	}
	return out
}
