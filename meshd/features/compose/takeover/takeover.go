// Package takeover moves the projects of a node from Docker Compose to the cluster, and back. The methods of [Host] are the steps:
//
//   - [Host.Take] records Compose's containers, stops them, names their anonymous volumes, and removes their networks.
//   - [Host.Finish] removes these containers once the stack runs.
//   - [Host.Return] undoes Take. After Finish, it creates the containers again from the record, with the same host names and data.
//
// Each step can be repeated after a crash. From Take to Return, a placeholder container reserves the name of each original, so that Compose
// cannot start the project too (reserve.go). If the client that has called Take dies, the node takes the next step itself (abandoned.go).
package takeover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/agent/runner/pull"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Host has the projects of this node.
type Host struct {
	Engine  *engine.Client
	Storage *storage.Store
	Helpers *helper.Launcher
	Puller  *pull.Puller
	// Dir has a record for each project that was taken.
	Dir string
	// Deployed asks a manager whether a project runs in place on this node.
	Deployed func(ctx context.Context, project string) (bool, error)
	// WasEmpty is that of disk.Node.
	WasEmpty func(ctx context.Context, volume string) bool
	// Stopped gets a value when Take stops containers.
	Stopped engine.Signal
	Log     *slog.Logger

	mu sync.Mutex // held during a step
}

// moved is the name of the placeholders' image and command, and of a network that does not exist. Users find it in the engine's errors.
const moved = "moved-to-meshctl-compose"

// suffix ends the name of an original, and of the image with its files.
const suffix = "before-meshd"

// Check implements composeapi.Check.
func (h *Host) Check(ctx context.Context, m composeapi.Move) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, err := h.plan(ctx, m)
	return err
}

// Take implements composeapi.Take.
func (h *Host) Take(ctx context.Context, m composeapi.Move) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	r, err := h.plan(ctx, m)
	for _, dir := range m.Missing {
		if err == nil {
			err = storage.CreateDirectory(dir)
		}
	}
	if err != nil {
		return err
	}
	if err := h.save(m.Project, r); err != nil {
		return err
	}
	if r.Client != "" {
		h.Stopped.Notify()
	}
	return h.displace(ctx, m, r)
}

// displace frees the names, the volumes and the networks of a project.
func (h *Host) displace(ctx context.Context, m composeapi.Move, r *record) error {
	for _, c := range slices.Backward(r.Originals) {
		if err := unlessGone(h.retire(ctx, c)); err != nil {
			return fmt.Errorf("stop container %s: %w", c.Name[1:], err)
		}
	}
	if err := h.reserve(ctx, m.Project, r); err != nil {
		return err
	}
	for from, to := range m.Rename {
		if err := h.Storage.Rename(ctx, from, to, map[string]string{store.StackLabel: m.Project}); err != nil {
			return err
		}
	}
	if err := h.copyAll(ctx, m, r); err != nil {
		return err
	}
	for _, n := range r.Networks {
		if _, err := h.Engine.API().NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{}); unlessGone(err) != nil {
			return err
		}
	}
	return nil
}

// retire stops a container so that neither a reboot nor Compose starts it again.
func (h *Host) retire(ctx context.Context, c container.InspectResponse) error {
	api := h.Engine.API()
	if _, err := api.ContainerUpdate(ctx, c.ID, client.ContainerUpdateOptions{RestartPolicy: &container.RestartPolicy{Name: container.RestartPolicyDisabled}}); err != nil {
		return err
	}
	if _, err := api.ContainerStop(ctx, c.ID, client.ContainerStopOptions{}); err != nil {
		return err
	}
	_, _ = api.NetworkConnect(ctx, moved, client.NetworkConnectOptions{Container: c.ID}) // an earlier attempt may have done that
	return h.rename(ctx, c.ID, c.Name+"-"+suffix)
}

func (h *Host) rename(ctx context.Context, id, name string) error {
	now, err := h.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err == nil && now.Container.Name != name {
		_, err = h.Engine.API().ContainerRename(ctx, id, client.ContainerRenameOptions{NewName: name[1:]})
	}
	return err
}

// Finish implements composeapi.Finish. The originals cannot stay, because Compose would replace them with containers that it can start.
// Their files outside of volumes remain as images.
func (h *Host) Finish(ctx context.Context, m composeapi.Move) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.finish(ctx, m)
}

func (h *Host) finish(ctx context.Context, m composeapi.Move) error {
	r, err := h.load(m.Project)
	if err != nil || r.Finished {
		return err
	}
	for _, c := range r.Originals {
		if err := h.remove(ctx, c); err != nil {
			return err
		}
	}
	r.Finished, r.Client = true, ""
	return h.save(m.Project, r)
}

// Adopt implements composeapi.Adopt. It returns the volumes that the task had.
func (h *Host) Adopt(ctx context.Context, a composeapi.Adoption) (names []string, _ error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all, err := h.Engine.TaskContainers(ctx, client.Filters{}.Add("label", netopt.Task+"="+a.Task))
	for _, c := range all {
		for _, m := range c.Mounts {
			if name := a.Volumes[path.Clean(m.Destination)]; name != "" && volumes.Anonymous(m.Name) {
				names, err = append(names, name), errors.Join(err, h.Storage.Rename(ctx, m.Name, name, map[string]string{store.StackLabel: a.Project}))
			}
		}
	}
	return names, err
}

func unlessGone(err error) error {
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}
