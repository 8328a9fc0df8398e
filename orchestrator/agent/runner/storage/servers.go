package storage

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"github.com/moby/sys/mountinfo"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

func serverOf(c *container.Config) database.Server {
	service := c.Labels[engine.LabelServiceName]
	return database.Container{Service: service, WorkingDir: c.WorkingDir, Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env}.Server()
}

// Database implements agent.Writers.
func (st *Store) Database(ctx context.Context, id string) (agent.Database, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	res, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return agent.Database{}, engine.Classify(err)
	}
	c := res.Container
	out := agent.Database{Server: st.observed(id, serverOf(c.Config)), Local: database.Mounts{}, Shared: database.Mounts{}}
	if out.Scripted { // an application may get such variables from a file that it shares with its database
		image, err := st.Engine.API().ImageInspect(ctx, c.Image)
		out.Scripted = err != nil || image.Config != nil && database.HasVariables(image.Config.Env)
	}
	for _, m := range st.actual(c.Mounts) {
		local, shared, err := st.sourcesOf(ctx, m)
		if err != nil {
			return out, err
		}
		out.OwnDisk = out.OwnDisk || Below(out.Dir, m.Destination) && st.onOwnDisk(ctx, m, c.State.Pid)
		target, below := path.Clean(m.Destination), ""
		for _, asked := range c.HostConfig.Mounts {
			if path.Clean(asked.Target) == target && asked.VolumeOptions != nil {
				below = asked.VolumeOptions.Subpath
			}
		}
		if out.Local[target], out.Shared[target] = "", ""; local != "" {
			out.Local[target] = path.Join(local, below)
		}
		if shared != "" {
			out.Shared[target] = path.Join(shared, below)
		}
	}
	return out, nil
}

// observed corrects what a command suggests by what it has started in other containers.
func (st *Store) observed(id string, s database.Server) database.Server {
	for other, p := range st.processes.Range {
		if other != id && p.(process).Command == s.Command {
			st.servers()
			break
		}
	}
	if seen, found := st.seen.Load(s.Command); found {
		return seen.(database.Server)
	}
	return s
}

// sourcesOf returns the source of a writable mount on this node. If other nodes can reach it, shared is its name on all of them.
func (st *Store) sourcesOf(ctx context.Context, m container.MountPoint) (local, shared string, err error) {
	switch {
	case m.RW && m.Type == mount.TypeBind:
		return m.Source, NetworkPath(m.Source, true), nil // nothing keeps its task on one node
	case !m.RW || m.Type != mount.TypeVolume || volumes.Anonymous(m.Name):
		return "", "", nil
	}
	v, err := st.InspectVolume(ctx, m.Name)
	device := v.Options["device"]
	_, addr, _ := strings.Cut(","+v.Options["o"], ",addr=")
	addr, _, _ = strings.Cut(addr, ",")
	switch plugin := m.Driver + ":" + m.Name; {
	case m.Driver != "local":
		return plugin, plugin, err
	case IsNetwork(v.Options):
		return m.Source, addr + device, err
	case strings.Contains(v.Options["o"], "bind"):
		return device, NetworkPath(device, WasShare(path.Dir(v.Mountpoint))), err
	}
	return m.Source, "", err
}

// onOwnDisk reports whether a plugin with local scope has given a process a disk of this node. Plugins for file servers have that scope too.
func (st *Store) onOwnDisk(ctx context.Context, m container.MountPoint, pid int) bool {
	if m.Type != mount.TypeVolume || m.Driver == "local" {
		return false
	}
	v, err := st.InspectVolume(ctx, m.Name)
	return err == nil && v.Scope != "global" && slices.ContainsFunc(writableMounts(pid), func(at *mountinfo.Info) bool {
		return at.Mountpoint == m.Destination && at.FSType != "fuse" && !MayBeShare(at.FSType)
	})
}

// Rivals implements agent.Writers.
func (st *Store) Rivals(ctx context.Context, d agent.Database, sharers []agent.Sharer) (out []agent.Sharer, err error) {
	data := d.Local.Locate(d.Dir)
	if data == "" {
		return nil, nil
	}
	for _, s := range sharers { // their servers may have yet to start
		other, err := st.Database(ctx, s.ID)
		if err != nil && !errdefs.IsNotFound(err) {
			return nil, err
		}
		if other.Local.Locate(other.Dir) == data {
			out = append(out, s)
		}
	}
	servers, dir := st.servers(), identify(data)
	if i := slices.IndexFunc(servers, func(s server) bool { return s.dir == dir }); i >= 0 {
		p := st.process(servers[i].container)
		out = append(out, agent.Sharer{ID: p.ID, TaskID: p.TaskID, Name: cmp.Or(p.Name, st.describe(ctx, servers[i].pid).Name), Runs: true})
	}
	return out, nil
}
