package takeover

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/store"
)

// This file keeps what the originals have in their writable layers.

// savedImage returns the name of the image with the files of an original.
func savedImage(c container.InspectResponse) string {
	return fmt.Sprintf("%s:%.100s-%.6s", suffix, c.Name[1:], c.ID)
}

// remove removes an original, once an image has its files.
func (h *Host) remove(ctx context.Context, c container.InspectResponse) (err error) {
	if c.State.Status != container.StateCreated {
		err = h.saveFiles(ctx, c.ID, savedImage(c))
	}
	if err == nil {
		_, err = h.Engine.API().ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{})
	}
	if unlessGone(err) != nil {
		return fmt.Errorf("remove container %s-%s: %w", c.Name[1:], suffix, err)
	}
	return nil
}

// saveFiles makes an image of a container. With containerd's image store, a commit fails if the container's image is gone, and
// sometimes if another image is removed at the same time.
func (h *Host) saveFiles(ctx context.Context, id, image string) error {
	if _, err := h.Engine.API().ContainerCommit(ctx, id, client.ContainerCommitOptions{Reference: image}); err == nil {
		return nil
	}
	files, err := h.Engine.API().ContainerExport(ctx, id, client.ContainerExportOptions{})
	if err != nil {
		return err
	}
	defer files.Close()
	return h.Engine.Import(ctx, files, image)
}

// uncopied returns the original that a copy has yet to come from.
func (r *record) uncopied(c composeapi.Copy) (container.InspectResponse, bool) {
	for _, o := range r.Originals {
		if isReplica(o, c.Service, c.Slot) && !slices.Contains(r.Copied, o.ID) {
			return o, true
		}
	}
	return container.InspectResponse{}, false
}

// checkCopies returns an error if a copy would hide other data.
func (h *Host) checkCopies(ctx context.Context, m composeapi.Move, r *record) error {
	for _, c := range m.Copy {
		o, due := r.uncopied(c)
		if v, err := h.Storage.InspectVolume(ctx, c.Volume); due && err == nil && storage.HasData(v.Mountpoint) {
			return fmt.Errorf("container %s has its present data in %s, and volume %s has earlier data for that path: export and remove the volume",
				o.Name[1:], c.Path, c.Volume)
		}
	}
	return nil
}

// copyAll carries out composeapi.Move.Copy. The originals must have stopped.
func (h *Host) copyAll(ctx context.Context, m composeapi.Move, r *record) error {
	for _, c := range m.Copy {
		o, due := r.uncopied(c)
		if !due {
			continue
		}
		if err := h.copyToVolume(ctx, m.Project, o.ID, c); err != nil {
			return fmt.Errorf("copy %s from container %s: %w", c.Path, o.Name[1:], err)
		}
		r.Copied = append(r.Copied, o.ID)
		if err := h.save(m.Project, r); err != nil {
			return err
		}
	}
	return nil
}

// copyToVolume fills an anonymous volume and renames that, so no task sees a part of the files.
func (h *Host) copyToVolume(ctx context.Context, stack, id string, c composeapi.Copy) error {
	api, name := h.Engine.API(), fmt.Sprintf("%s-%.12s", moved, id)
	cleanUp := func() { _, _ = api.ContainerRemove(ctx, name, client.ContainerRemoveOptions{RemoveVolumes: true}) } // it need not exist
	cleanUp()
	defer cleanUp()
	if err := h.createEmpty(ctx, name, "", nil, []mount.Mount{{Type: mount.TypeVolume, Target: c.Path}}); err != nil {
		return err
	}
	switch files, err := api.CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: c.Path}); {
	case unlessGone(err) != nil:
		return err
	case err == nil: // otherwise the database has never run
		defer files.Content.Close()
		o := client.CopyToContainerOptions{DestinationPath: path.Dir(c.Path), Content: files.Content}
		if _, err := api.CopyToContainer(ctx, name, o); err != nil {
			return err
		}
	}
	found, err := api.ContainerInspect(ctx, name, client.ContainerInspectOptions{})
	if err != nil {
		return err
	}
	filled := found.Container.Mounts[0]
	if err := syncDisk(filled.Source); err != nil {
		return err
	}
	return h.Storage.Rename(ctx, filled.Name, c.Volume, map[string]string{store.StackLabel: stack})
}

func syncDisk(dir string) error {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Syncfs(fd)
}
