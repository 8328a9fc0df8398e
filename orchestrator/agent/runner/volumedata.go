package runner

import (
	"context"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/volumes/disk"
)

// DataRoot implements disk.Engine.
func (r *Runner) DataRoot(ctx context.Context) (dir string, uid, gid int, err error) {
	owners, err := r.owners(ctx)
	if err == nil {
		uid, gid, err = owners.onHost(0, 0)
	}
	return r.EngineRoot(), uid, gid, err
}

// InspectVolume implements disk.Engine.
func (r *Runner) InspectVolume(ctx context.Context, name string) (volume.Volume, error) {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	res, err := r.engine().VolumeInspect(ctx, name, client.VolumeInspectOptions{})
	return res.Volume, convertError(err)
}

// CreateVolume implements disk.Engine.
func (r *Runner) CreateVolume(ctx context.Context, name string, spec disk.Spec) error {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	_, err := r.engine().VolumeCreate(ctx, client.VolumeCreateOptions{Name: name, Driver: "local", DriverOpts: spec.Options, Labels: spec.Labels})
	return convertError(err)
}

// RemoveVolume implements disk.Engine. It is not canceled with ctx, because the name may stand for new data right after it has returned.
func (r *Runner) RemoveVolume(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engineTimeout)
	defer cancel()
	users, err := r.VolumeUsers(ctx, name, "")
	if err != nil {
		return err
	}
	for _, u := range users {
		if u.TaskID == "" || u.Running {
			continue
		}
		if err := r.removeContainer(ctx, u.ID, false); err != nil && !errdefs.IsNotFound(err) {
			return convertError(err)
		}
	}
	_, err = r.engine().VolumeRemove(ctx, name, client.VolumeRemoveOptions{})
	notify(r.volumes)
	return convertError(err)
}

// VolumeUsers implements disk.Engine. Containers that mount a parent of the directory do not count, since monitors mount the whole machine.
func (r *Runner) VolumeUsers(ctx context.Context, name, dir string) (out []disk.User, err error) {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	list, err := r.engine().ContainerList(ctx, client.ContainerListOptions{All: true})
	if err != nil {
		return nil, convertError(err)
	}
	for _, c := range list.Items {
		u, uses := userOf(c, name, dir)
		if !uses || strings.HasPrefix(u.Name, MoveHelperPrefix) && c.Labels[labelHelper] == u.Name {
			continue
		}
		if is, err := r.isTask(ctx, c); err != nil {
			return nil, err
		} else if is {
			u.TaskID = c.Labels[labelTaskID]
		}
		state := r.confirmState(ctx, c.ID, c.State) // it is running also during "docker rm --force", until its process has ended
		u.Running, u.Paused = stateOf(state) == agent.ContainerRunning, state == container.StatePaused
		out = append(out, u)
	}
	return out, nil
}

// userOf describes how a container uses a volume or its directory.
func userOf(c container.Summary, name, dir string) (u disk.User, uses bool) {
	u = disk.User{ID: c.ID, Name: c.ID, Bound: true}
	if len(c.Names) > 0 {
		u.Name = strings.TrimPrefix(c.Names[0], "/")
	}
	for _, m := range c.Mounts {
		if named := m.Type == mount.TypeVolume && m.Name == name; named || m.Type == mount.TypeBind && below(m.Source, dir) {
			uses, u.Writes, u.Bound = true, u.Writes || m.RW, u.Bound && !named
		}
	}
	return u, uses
}
