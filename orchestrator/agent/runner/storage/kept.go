package storage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// A container gets the kept volumes of its slot from the start, since the engine cannot rename a volume. Until one gets data, it is on
// trial: the managers ignore it, and it is removed with its last container, as an anonymous one is.

// labelTrial is on the volumes that began on trial. Its value is the time of their creation, and the ID of the image that has filled them.
const labelTrial = "com.docker.swarm.kept"

func trialOf(v volume.Volume) (created time.Time, image string, found bool) {
	text, image, _ := strings.Cut(v.Labels[labelTrial], " ")
	nanoseconds, err := strconv.ParseInt(text, 10, 64)
	return time.Unix(0, nanoseconds), image, err == nil
}

// onTrial reports whether a volume has nothing but the files of an image.
func onTrial(v volume.Volume) bool {
	created, _, found := trialOf(v)
	return found && !HasMark(filepath.Dir(v.Mountpoint)) && !(search{modified: created}).finds(v.Mountpoint)
}

// keptName returns the name of a task's kept volume for a path.
func keptName(service, slot, target string) string {
	return kept.Volume{Service: service, Slot: slot, Key: kept.KeyOf(target)}.Name()
}

// WithKept returns the mounts of a task with a kept volume in the place of each anonymous one. If that has only the files of another
// image, the task gets an anonymous one after all, because its predecessor may still run.
func (st *Store) WithKept(ctx context.Context, t agent.Task, mounts []mount.Mount, from image.InspectResponse) ([]mount.Mount, error) {
	var declared map[string]struct{}
	if from.Config != nil {
		declared = from.Config.Volumes
	}
	targets := kept.Targets(declared, mounts)
	if len(targets) > protocol.MaxKept {
		return nil, fmt.Errorf("the task has %d volumes without a name, and at most %d can be kept", len(targets), protocol.MaxKept)
	}
	for _, target := range targets {
		if kept.TargetOf(kept.KeyOf(target)) == "" {
			return nil, fmt.Errorf("the path %.200q is too long for a volume without a name: mount a named volume or a tmpfs there", target)
		}
		name := keptName(t.ServiceName, agent.Slot(t.Task), target)
		v, err := st.InspectVolume(ctx, name)
		if err != nil && !errdefs.IsNotFound(err) {
			return nil, err
		}
		if _, filledBy, _ := trialOf(v); err == nil && filledBy != from.ID && HasData(v.Mountpoint) && onTrial(v) {
			continue
		}
		labels := volumes.KeptLabels(t.Service.Labels)
		labels[labelTrial] = fmt.Sprint(time.Now().UnixNano(), " ", from.ID)
		mounts = kept.Mount(mounts, name, target, labels)
	}
	return mounts, nil
}

// LacksVolume implements agent.Keepers.
func (st *Store) LacksVolume(ctx context.Context, id string, t protocol.Assignment) (bool, error) {
	missing := slices.DeleteFunc(slices.Clone(t.Volumes), func(v protocol.TaskVolume) bool { _, is := kept.Parse(v.Name); return !is })
	if len(missing) == 0 {
		return false, nil
	}
	c, err := st.inspect(ctx, id)
	return err == nil && slices.ContainsFunc(missing, func(v protocol.TaskVolume) bool {
		return !slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == v.Name })
	}), err
}

func (st *Store) inspect(ctx context.Context, id string) (container.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	res, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	return res.Container, engine.Classify(err)
}

// slotOf returns the service and the slot of a task's container.
func slotOf(c *container.Config) (service, slot string) {
	service = c.Labels[engine.LabelServiceName]
	return service, strings.TrimPrefix(path.Ext(replicaOf(c.Labels[engine.LabelTaskName])), ".")
}

// keepable returns the mounts of a task's container that are kept volumes or can become such, by the names of these.
func keepable(c container.InspectResponse) map[string]container.MountPoint {
	service, slot := slotOf(c.Config)
	anonymous, out := kept.Targets(c.Config.Volumes, c.HostConfig.Mounts), map[string]container.MountPoint{}
	for _, m := range c.Mounts {
		name := keptName(service, slot, path.Clean(m.Destination))
		if _, valid := kept.Parse(name); valid && (m.Name == name || slices.Contains(anonymous, path.Clean(m.Destination))) {
			out[name] = m
		}
	}
	return out
}

// RemoveContainer removes the container of a task, its anonymous volumes, and those that are still on trial.
func (st *Store) RemoveContainer(ctx context.Context, id string, force bool) error {
	res, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return err
	}
	c := res.Container
	if st.BeforeRemove != nil {
		st.BeforeRemove(ctx, id, c.Config.Labels)
	}
	_, err = st.Engine.API().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: force, RemoveVolumes: !hasStrayData(c)})
	if err != nil {
		return err
	}
	for _, m := range c.Mounts {
		if volumes.Anonymous(m.Name) {
			_ = os.Remove(st.adoptionFile(m.Name)) // it rarely exists
		}
	}
	for name := range maps.Keys(keepable(c)) {
		if v, err := st.InspectVolume(ctx, name); err == nil && onTrial(v) {
			st.RemoveUnused(ctx, name)
		}
		st.Changed.Notify() // a volume that its slot has abandoned can go now
	}
	return nil
}

// RemoveUnused implements agent.Engine.
func (st *Store) RemoveUnused(ctx context.Context, name string) {
	users, err := st.VolumeUsers(ctx, name, "")
	if err == nil && len(users) == 0 {
		_, err = st.Engine.API().VolumeRemove(ctx, name, client.VolumeRemoveOptions{})
	}
	err = cmp.Or(ctx.Err(), err)
	if err != nil && !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) {
		st.Log.Warn("cannot remove a volume that is no longer needed", "volume", name, "error", err)
	}
}
