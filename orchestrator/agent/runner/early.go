package runner

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// defaultPath is the engine's PATH for images without one.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// createEarly creates the container of a task whose predecessor still runs, and finds the mistakes that the engine would report only at
// its start.
//
// The engine mounts volumes to fill them from the image, and a plugin might take a disk from the predecessor for that. A container with
// such volumes is only created for a trial, without filling them. Volumes whose data is yet to arrive are not filled either.
func (cr creator) createEarly(ctx context.Context, p containerspec.Plan, t agent.Task) (string, error) {
	h, trial := p.Create.HostConfig, false
	h.Mounts = slices.Clone(h.Mounts)
	for i, m := range h.Mounts {
		if plugin := cr.ofPlugin(ctx, m); plugin || m.Type == mount.TypeVolume && slices.Contains(incoming(t), m.Source) {
			options := *cmp.Or(m.VolumeOptions, &mount.VolumeOptions{})
			options.NoCopy, trial = true, trial || plugin
			h.Mounts[i].VolumeOptions = &options
		}
	}
	id, err := cr.createWithImage(ctx, p, t)
	switch {
	case err != nil:
		return id, err
	case trial:
		_, err := cr.engine.API().ContainerRemove(context.WithoutCancel(ctx), id, client.ContainerRemoveOptions{RemoveVolumes: true})
		if err != nil {
			return id, engine.Classify(err)
		}
		return "", nil
	case len(incoming(t)) > 0:
		return id, nil // the program may be among the data
	case slices.ContainsFunc(t.Task.Spec.ContainerSpec.Mounts, func(m mount.Mount) bool { return m.Type == mount.TypeBind }):
		return id, nil // to read a file, the engine mounts these, and older ones then leak mounts of directories such as /
	}
	return id, cr.checkProcess(ctx, id)
}

// incoming returns the volumes of a task whose data is yet to arrive.
func incoming(t agent.Task) (names []string) {
	for _, v := range t.Volumes {
		if v.Incoming {
			names = append(names, v.Name)
		}
	}
	return names
}

// ofPlugin reports whether a mount may be a named volume of a plugin.
func (cr creator) ofPlugin(ctx context.Context, m mount.Mount) bool {
	if m.Type != mount.TypeVolume || m.Source == "" {
		return false
	}
	v, err := cr.engine.API().VolumeInspect(ctx, m.Source, client.VolumeInspectOptions{})
	if errdefs.IsNotFound(err) {
		return !volumes.LocalDriver(m)
	}
	return err != nil || v.Volume.Driver != "local"
}

// checkProcess returns an error if a container certainly lacks its program or its user. The texts are those of a failed start.
func (cr creator) checkProcess(ctx context.Context, id string) error {
	res, err := cr.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return engine.Classify(err)
	}
	c := res.Container
	if !strings.Contains(c.HostConfig.Runtime, "runc") {
		return nil // other runtimes add files, such as nvidia-smi
	}
	if !slices.ContainsFunc(programFiles(c), func(file string) bool { return cr.mayExist(ctx, id, file) }) {
		return fmt.Errorf("%w: exec: %q: executable file not found", agent.ErrStartFailed, c.Path)
	}
	if user, _, _ := strings.Cut(c.Config.User, ":"); strings.Trim(user, "0123456789") != "" && cr.lacksUser(ctx, id, user) {
		return fmt.Errorf("%w: unable to find user %s: no matching entries in passwd file", agent.ErrStartFailed, user)
	}
	return nil
}

// programFiles returns the paths at which the runtime looks for a container's program.
func programFiles(c container.InspectResponse) (files []string) {
	dirs := defaultPath
	for _, variable := range c.Config.Env {
		if value, is := strings.CutPrefix(variable, "PATH="); is {
			dirs = value
		}
	}
	if strings.Contains(c.Path, "/") {
		dirs = ""
	}
	for dir := range strings.SplitSeq(dirs, ":") {
		file := path.Join(dir, c.Path)
		if !path.IsAbs(file) {
			file = path.Join("/", c.Config.WorkingDir, file)
		}
		files = append(files, file)
	}
	return files
}

// mayExist reports whether a container may have a file when it starts. The engine adds its init only then.
func (cr creator) mayExist(ctx context.Context, id, file string) bool {
	_, err := cr.engine.API().ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: file})
	return !errdefs.IsNotFound(err) || path.Base(file) == "docker-init"
}

// lacksUser reports whether a container's /etc/passwd is known not to have a user.
func (cr creator) lacksUser(ctx context.Context, id, user string) bool {
	res, err := cr.engine.API().CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: "/etc/passwd"})
	if err != nil {
		return errdefs.IsNotFound(err)
	}
	defer res.Content.Close()
	archive := tar.NewReader(res.Content)
	if header, err := archive.Next(); err != nil || header.Typeflag != tar.TypeReg {
		return false
	}
	lines := bufio.NewScanner(archive)
	for lines.Scan() {
		if strings.HasPrefix(strings.TrimSpace(lines.Text()), user+":") {
			return false
		}
	}
	return lines.Err() == nil
}
