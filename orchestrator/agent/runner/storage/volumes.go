// Package storage manages the volumes of a node's Docker Engine. It lists, creates, renames and removes them, and finds
// the containers and processes that use them. It also preserves the data that a task writes to paths for which its spec
// names no volume.
package storage

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/agent/runner/nodeinfo"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Store is the engine's volumes. It implements disk.Engine.
type Store struct {
	Engine *engine.Client
	Info   *nodeinfo.Describer
	// AdoptionDir has the records of the anonymous volumes that kept ones have adopted, and SparedDir those of SparedVolumes.
	AdoptionDir, SparedDir string
	// MemoryDir has the secrets and configs of tasks.
	MemoryDir string
	// ProcessDir has the records of running containers. It need not survive a reboot.
	ProcessDir string
	// TaskOf returns the task ID of a container, or "" if it has none.
	TaskOf func(container string) string
	// BeforeRemove, if set, is called before the container of a task is removed.
	BeforeRemove func(ctx context.Context, id string, labels map[string]string)
	// Keeper has to release a volume before it can be removed.
	Keeper *helper.Keeper
	// Changed gets a value when the result of Volumes may have changed.
	Changed engine.Signal
	Log     *slog.Logger

	// processes has a process for each container ID, and seen the database.Server that each command was seen to start.
	processes, seen sync.Map
	// ownProcesses is what foreignProcesses remembers.
	ownProcesses atomic.Pointer[map[int]fileID]
}

// Volumes implements agent.Engine.
func (st *Store) Volumes(ctx context.Context) ([]protocol.Volume, <-chan struct{}, error) {
	list, err := st.Engine.API().VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil, st.Changed, engine.Classify(err)
	}
	var out []protocol.Volume
	for _, v := range list.Items {
		if named := (protocol.Volume{Name: v.Name}); named.Valid() && !volumes.Anonymous(v.Name) {
			describeStorage(&named, v)
			if v.Driver == "local" || len(v.Options) > 0 { // the engine lacks the options of a plugin's volume that another node created
				named.Options = volumes.Checksum(v.Driver, v.Options)
			}
			out = append(out, named)
		}
	}
	return out, st.Changed, nil
}

// describeStorage says where the data of a volume is. A volume may be bound to a directory on a network file system. Its type comes from
// the table of mounts, because statfs hangs if the server is down.
func describeStorage(out *protocol.Volume, v volume.Volume) {
	out.Remote = !volumes.OnOwnDisk(v.Driver, v.Options)
	out.Empty = !out.Remote && len(v.Options) == 0 && visible(v.Mountpoint) && !HasData(v.Mountpoint)
	if out.Remote || !strings.Contains(v.Options["o"], "bind") {
		return
	}
	fsType := MountOf(v.Options["device"]).FSType
	out.Share, out.MayBeShare = IsShare(fsType), MayBeShare(fsType)
	// A project has data in its own directories even if it is in memory, as below /tmp on Debian 13. A path such as /run/app has none.
	written := v.Labels[label.Directory]
	out.Remote = out.Share || InMemory(fsType) && (written == "" || filepath.IsAbs(written))
}

// DataRoot implements disk.Engine.
func (st *Store) DataRoot(ctx context.Context) (dir string, uid, gid int, err error) {
	dir, _, err = st.Info.EngineRoot(ctx)
	if err != nil {
		return dir, 0, 0, err
	}
	o, err := st.Info.Owners(ctx)
	if err == nil {
		uid, gid, err = o.OnHost(0, 0)
	}
	return dir, uid, gid, err
}

// InspectVolume implements disk.Engine.
func (st *Store) InspectVolume(ctx context.Context, name string) (volume.Volume, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	res, err := st.Engine.API().VolumeInspect(ctx, name, client.VolumeInspectOptions{})
	return res.Volume, engine.Classify(err)
}

// CreateVolume implements disk.Engine.
func (st *Store) CreateVolume(ctx context.Context, name string, spec VolumeSpec) error {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	_, err := st.Engine.API().VolumeCreate(ctx, client.VolumeCreateOptions{Name: name, Driver: "local", DriverOpts: spec.Options, Labels: spec.Labels})
	return engine.Classify(err)
}

// RemoveVolume implements disk.Engine. It is not canceled with ctx, because the name may stand for new data right after it has returned.
func (st *Store) RemoveVolume(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engine.Timeout)
	defer cancel()
	users, err := st.VolumeUsers(ctx, name, "")
	if err != nil {
		return err
	}
	st.Keeper.ReleaseVolume(name)
	for _, u := range users {
		if u.TaskID == "" || u.Running {
			continue
		}
		if err := st.RemoveContainer(ctx, u.ID, false); err != nil && !errdefs.IsNotFound(err) {
			return engine.Classify(err)
		}
	}
	_, err = st.Engine.API().VolumeRemove(ctx, name, client.VolumeRemoveOptions{})
	st.Changed.Notify()
	return engine.Classify(err)
}

// VolumeUsers implements disk.Engine. Containers that mount a parent of the directory do not count, since monitors mount the whole machine.
func (st *Store) VolumeUsers(ctx context.Context, name, dir string) (out []VolumeUser, err error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	list, err := st.Engine.Containers(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, c := range list {
		c.Mounts = st.actual(c.Mounts)
		u, uses := userOf(c, name, dir)
		if !uses || helper.IsName(u.Name) && c.Labels[helper.Label] == u.Name {
			continue
		}
		if is, err := st.Engine.IsTask(ctx, c); err != nil {
			return nil, err
		} else if is {
			u.TaskID = c.Labels[engine.LabelTaskID]
		}
		state := st.Engine.ConfirmState(ctx, c.ID, c.State) // it is running also during "docker rm --force", until its process has ended
		u.Running, u.Paused = engine.StateOf(state) == agent.ContainerRunning, state == container.StatePaused
		out = append(out, u)
	}
	return out, nil
}

// userOf describes how a container uses a volume or its directory.
func userOf(c container.Summary, name, dir string) (u VolumeUser, uses bool) {
	u = VolumeUser{ID: c.ID, Name: c.ID, Bound: true}
	if len(c.Names) > 0 {
		u.Name = strings.TrimPrefix(c.Names[0], "/")
	}
	for _, m := range c.Mounts {
		named := m.Type == mount.TypeVolume && m.Name == name || standsFor(name, dir, c, m)
		if named || m.Type == mount.TypeBind && Below(m.Source, dir) {
			uses, u.Writes, u.Bound = true, u.Writes || m.RW, u.Bound && !named
		}
	}
	return u, uses
}
