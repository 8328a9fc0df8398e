package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// creator creates the container of a task, with its files, networks and image.
type creator struct{ *parts }

func (cr creator) prepare(ctx context.Context, t agent.Task) (string, error) {
	p, err := containerspec.For(t)
	if err != nil {
		return "", err
	}
	if version, _ := cr.engine.Version(ctx); inProject(p.Create.Config) && version == "1.41" { // Check reports an error
		createMountpoints(p.Create.HostConfig)
	}
	if err := p.Check(ctx, cr.cfg.AllowPrivileged, cr.engine.Version); err != nil {
		return "", err
	}
	if err := cr.networks.CheckDefaultRoute(ctx, t); err != nil {
		return "", err
	}
	if err := cr.mountAPI(t, p.Create.HostConfig); err != nil {
		return "", err
	}
	if err := cr.files.Add(ctx, t, &p); err != nil {
		return "", err
	}
	if err := cr.storage.DeclareDirectories(ctx, p.Directories); err != nil {
		return "", err
	}
	networks := slices.Clone(t.Local)
	for _, a := range t.Attachments {
		networks = append(networks, a.Network)
	}
	for _, n := range networks {
		if err := cr.networks.EnsureNetwork(ctx, n); err != nil {
			return "", err
		}
		if name := cr.networks.NetworkName(n.ID); name != "" { // otherwise it was just pruned, and the engine returns an error
			p.Rename(n.Name, name)
		}
	}
	if t.Early || len(incoming(t)) > 0 {
		return cr.createEarly(ctx, p, t)
	}
	return cr.createWithImage(ctx, p, t)
}

// createMountpoints creates the missing paths of bind mounts, as Compose does. The oldest engine lacks the option for that.
func createMountpoints(h *container.HostConfig) {
	h.Mounts = slices.Clone(h.Mounts)
	for i, m := range h.Mounts {
		if m.BindOptions != nil && m.BindOptions.CreateMountpoint {
			_ = storage.CreateDirectory(m.Source) // the engine reports a path that is still missing
			h.Mounts[i].BindOptions = new(*m.BindOptions)
			h.Mounts[i].BindOptions.CreateMountpoint = false
		}
	}
}

// mountAPI chooses the socket for a task that mounts the engine's.
func (cr creator) mountAPI(t agent.Task, h *container.HostConfig) error {
	own := strings.TrimPrefix(cr.cfg.Socket, "unix://")
	if t.LimitsSocket {
		reader, err := cr.cfg.ReaderAPI(t.ServiceName)
		if err != nil {
			return fmt.Errorf("open the API's read-only socket: %w", err)
		}
		containerspec.ReplaceReadOnlySocket(h, reader)
	}
	if !placement.Viewer(t.Task.Spec.ContainerSpec) {
		return containerspec.ReplaceEngineSocket(t, h, own, cr.cfg.API)
	}
	if t.ServiceName == "" { // without its stack, the task would see all
		return errors.New("the service was removed")
	}
	viewer, err := cr.cfg.ViewerAPI(t.Service.Labels[store.StackLabel])
	if err != nil {
		return fmt.Errorf("open the API's socket for viewers: %w", err)
	}
	return containerspec.LimitEngineSocket(h, own, cr.cfg.API, viewer)
}

// createWithImage creates the container of a plan, and pulls its image if necessary.
func (cr creator) createWithImage(ctx context.Context, p containerspec.Plan, t agent.Task) (string, error) {
	asked := p.Create.HostConfig.Mounts
	return cr.puller.WithImage(ctx, p.Create.Config.Image, t, func(image string) (string, error) {
		p.Create.Config.Image = image
		if t.Watch.Volumes {
			found, err := cr.images.inspect(ctx, cr.engine, image)
			if err == nil {
				p.Create.HostConfig.Mounts, err = cr.storage.WithKept(ctx, t, asked, found)
			}
			if err != nil {
				return "", err
			}
		}
		return cr.createContainer(ctx, p)
	})
}

// createContainer creates the container and connects it to its networks. It is not canceled
// with ctx, because nobody would remove an incomplete container.
func (cr creator) createContainer(ctx context.Context, p containerspec.Plan) (string, error) {
	if err := cr.slots.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer cr.slots.Release(1)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engine.Timeout)
	defer cancel()
	version, err := cr.engine.Version(ctx)
	if err != nil {
		return "", err
	}
	task := p.Create.Config.Labels[engine.LabelTaskID]
	for _, c := range p.Connect {
		if c.Mesh {
			c.Settings.DriverOpts[netopt.Hosts] = cr.files.HostsLink(task)
		}
	}
	p = p.ForVersion(version)
	if p.LogLimit > 0 {
		defaults, err := cr.logDefaults.read(ctx, cr.engine, p.Create)
		if err != nil {
			return "", engine.Classify(err)
		}
		p.Create.HostConfig.LogConfig = limitLog(p.Create.HostConfig.LogConfig, defaults, p.LogLimit)
	}
	res, err := cr.engine.API().ContainerCreate(ctx, p.Create)
	if errdefs.IsConflict(err) {
		id, running, cerr := cr.adoptExisting(ctx, p.Create)
		if cerr != nil || running {
			return id, cerr
		}
		res, err = cr.engine.API().ContainerCreate(ctx, p.Create)
	}
	if err != nil {
		return "", engine.Classify(err)
	}
	for _, warning := range res.Warnings {
		cr.log.Warn("engine warned while creating a container", "container", p.Create.Name, "warning", warning)
	}
	if err := cr.connectCreated(ctx, p, task, res.ID); err != nil {
		// The next attempt must not find the incomplete container.
		_, rerr := cr.engine.API().ContainerRemove(ctx, res.ID, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
		if rerr == nil {
			return "", err
		}
		return res.ID, err
	}
	return res.ID, nil
}

// connectCreated connects a new container to its other networks, labels its files, and links its hosts file.
func (cr creator) connectCreated(ctx context.Context, p containerspec.Plan, task, id string) error {
	if err := cr.storage.OpenDirectories(ctx, p, id); err != nil {
		return err
	}
	if err := cr.files.Label(ctx, task, id); err != nil {
		return err
	}
	if slices.ContainsFunc(p.Endpoints(), func(e *network.EndpointSettings) bool { return e.DriverOpts[netopt.Hosts] != "" }) {
		if err := cr.files.LinkHosts(ctx, task, id); err != nil {
			return err
		}
	}
	for _, c := range p.Connect {
		_, err := cr.engine.API().NetworkConnect(ctx, c.Network, client.NetworkConnectOptions{Container: id, EndpointConfig: c.Settings})
		if err != nil {
			return engine.Classify(err)
		}
	}
	return nil
}

// adoptExisting handles an existing container with the name of the task. If the container
// belongs to this task and has run, adoptExisting returns its ID. If it was only created, it
// may be incomplete and is removed.
func (cr creator) adoptExisting(ctx context.Context, o client.ContainerCreateOptions) (id string, used bool, err error) {
	c, err := cr.engine.API().ContainerInspect(ctx, o.Name, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return "", false, nil
	}
	if err != nil {
		return "", false, engine.Classify(err)
	}
	if c.Container.Config == nil || c.Container.Config.Labels[engine.LabelTaskID] != o.Config.Labels[engine.LabelTaskID] {
		return "", false, fmt.Errorf("container %s already exists and does not belong to this task", o.Name)
	}
	if s := c.Container.State; s != nil && s.Status != container.StateCreated {
		return c.Container.ID, true, nil
	}
	_, err = cr.engine.API().ContainerRemove(ctx, c.Container.ID, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	return "", false, engine.Classify(err)
}
