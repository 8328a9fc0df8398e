package runner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Prepare implements agent.Runner. If it returns an error and no container, it has removed the
// task's files: the agent calls Remove only for containers, and each attempt writes the files
// again.
func (r *Runner) Prepare(ctx context.Context, t agent.Task) (string, error) {
	id, err := r.prepare(ctx, t)
	if id != "" {
		r.setTask(id, t.Task.ID)
		return id, err
	}
	if rerr := r.removeFiles(t.Task.ID); rerr != nil {
		r.log.Warn("cannot remove files of a task without a container", "task", t.Task.ID, "error", rerr)
	}
	return "", err
}

func (r *Runner) prepare(ctx context.Context, t agent.Task) (string, error) {
	p, err := makePlan(t)
	if err != nil {
		return "", err
	}
	if err := r.checkAllowed(ctx, p); err != nil {
		return "", err
	}
	if err := r.checkDefaultRoute(ctx, t); err != nil {
		return "", err
	}
	if err := r.replaceEngineSocket(t, p.Create.HostConfig); err != nil {
		return "", err
	}
	if err := r.addFiles(ctx, t, &p); err != nil {
		return "", err
	}
	networks := slices.Clone(t.Local)
	for _, a := range t.Attachments {
		networks = append(networks, a.Network)
	}
	for _, n := range networks {
		if err := r.ensureNetwork(ctx, n); err != nil {
			return "", err
		}
		r.mu.Lock()
		name := r.networks[n.ID]
		r.mu.Unlock()
		if name != "" { // otherwise it was just pruned, and the engine returns an error
			p.rename(n.Name, name)
		}
	}
	if t.Early || len(incoming(t)) > 0 {
		return r.createEarly(ctx, p, t)
	}
	return r.createWithImage(ctx, p, t)
}

// checkAllowed returns an error if this node does not allow the container or if its engine does
// not support it.
func (r *Runner) checkAllowed(ctx context.Context, p plan) error {
	h := p.Create.HostConfig
	shares := h.PidMode.IsHost() || h.IpcMode.IsHost() || h.UTSMode.IsHost() || h.CgroupnsMode.IsHost() || h.UsernsMode.IsHost()
	if (h.Privileged || shares || len(h.Devices)+len(h.DeviceRequests) > 0) && !r.cfg.AllowPrivileged {
		return fmt.Errorf("this node does not allow tasks with %s or %s; start its meshd with --allow-privileged", label.Privileged, label.Devices)
	}
	needed := requirements(p)
	if !slices.ContainsFunc(needed, func(n requirement) bool { return n.used }) {
		return nil
	}
	version, err := r.version(ctx)
	if err != nil {
		return err
	}
	return checkRequirements(needed, version)
}

// createContainer creates the container and connects it to its networks. It is not canceled
// with ctx, because nobody would remove an incomplete container.
func (r *Runner) createContainer(ctx context.Context, p plan) (string, error) {
	release, err := r.acquireSlot(ctx)
	if err != nil {
		return "", err
	}
	defer release()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engineTimeout)
	defer cancel()
	version, err := r.version(ctx)
	if err != nil {
		return "", err
	}
	task := p.Create.Config.Labels[labelTaskID]
	for _, c := range p.Connect {
		if c.Mesh {
			c.Settings.DriverOpts[netopt.Hosts] = r.hostsLink(task)
		}
	}
	if !older(version, severalNetworks) {
		p = p.connected()
	}
	res, err := r.engine().ContainerCreate(ctx, p.Create)
	if errdefs.IsConflict(err) {
		id, running, cerr := r.adoptExisting(ctx, p.Create)
		if cerr != nil || running {
			return id, cerr
		}
		res, err = r.engine().ContainerCreate(ctx, p.Create)
	}
	if err != nil {
		return "", convertError(err)
	}
	if err := r.connectCreated(ctx, p, task, res.ID); err != nil {
		// The next attempt must not find the incomplete container.
		_, rerr := r.engine().ContainerRemove(ctx, res.ID, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
		if rerr == nil {
			return "", err
		}
		return res.ID, err
	}
	return res.ID, nil
}

// connectCreated connects a new container to its other networks, labels its files, and links its hosts file.
func (r *Runner) connectCreated(ctx context.Context, p plan, task, id string) error {
	if err := r.openDirectories(ctx, p, id); err != nil {
		return err
	}
	if err := r.labelFiles(ctx, task, id); err != nil {
		return err
	}
	if slices.ContainsFunc(p.endpoints(), func(e *network.EndpointSettings) bool { return e.DriverOpts[netopt.Hosts] != "" }) {
		if err := r.linkHosts(ctx, task, id); err != nil {
			return err
		}
	}
	for _, c := range p.Connect {
		_, err := r.engine().NetworkConnect(ctx, c.Network, client.NetworkConnectOptions{Container: id, EndpointConfig: c.Settings})
		if err != nil {
			return convertError(err)
		}
	}
	return nil
}

// hostsLink returns the path of a link to the /etc/hosts of a task's container. The network
// driver needs a path before the engine has given the container its ID.
func (r *Runner) hostsLink(taskID string) string {
	return filepath.Join(r.cfg.TaskDir, taskID+".hosts")
}

// linkHosts creates the link. An earlier container of the task may have left one.
func (r *Runner) linkHosts(ctx context.Context, task, id string) error {
	file, err := r.hostsFile(ctx, id)
	if err != nil {
		return err
	}
	if err = os.MkdirAll(r.cfg.TaskDir, 0o755); err == nil {
		err = os.Remove(r.hostsLink(task))
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = os.Symlink(file, r.hostsLink(task))
	}
	if err != nil {
		return fmt.Errorf("hosts file of the task: %w", err)
	}
	return nil
}

// hostsFile returns the path of a container's /etc/hosts on the host. The engine reports the
// path only for containers that have run.
func (r *Runner) hostsFile(ctx context.Context, id string) (string, error) {
	root, _, err := r.currentEngineRoot(ctx)
	return filepath.Join(root, "containers", id, "hosts"), err
}

// EngineRoot returns the engine's data directory, or an empty string until the engine has responded.
func (r *Runner) EngineRoot() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.engineRoot
}

// adoptExisting handles an existing container with the name of the task. If the container
// belongs to this task and has run, adoptExisting returns its ID. If it was only created, it
// may be incomplete and is removed.
func (r *Runner) adoptExisting(ctx context.Context, o client.ContainerCreateOptions) (id string, used bool, err error) {
	c, err := r.engine().ContainerInspect(ctx, o.Name, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return "", false, nil
	}
	if err != nil {
		return "", false, convertError(err)
	}
	if c.Container.Config == nil || c.Container.Config.Labels[labelTaskID] != o.Config.Labels[labelTaskID] {
		return "", false, fmt.Errorf("container %s already exists and does not belong to this task", o.Name)
	}
	if s := c.Container.State; s != nil && s.Status != container.StateCreated {
		return c.Container.ID, true, nil
	}
	_, err = r.engine().ContainerRemove(ctx, c.Container.ID, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	return "", false, convertError(err)
}
