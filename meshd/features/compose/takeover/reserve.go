package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// A forgotten cron job may still run "docker compose up -d" at the engine's socket, which meshd does not see. Compose gives up before it
// starts anything if the name of a container is taken. A placeholder never runs, so "docker exec" and "docker restart" fail, too.

// Reserve creates the placeholders and the volumes for directories that are missing, as after a prune or a reset of the engine.
func (h *Host) Reserve(ctx context.Context) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range h.taken() {
		r, failure := h.load(name)
		if failure == nil {
			failure = h.reserve(ctx, name, r)
		}
		err = errors.Join(err, failure)
	}
	return err
}

func (h *Host) reserve(ctx context.Context, stack string, r *record) error {
	if err := h.Storage.DeclareDirectories(ctx, r.Directories); err != nil {
		return err
	}
	for name := range r.Reserved {
		if err := h.createEmpty(ctx, name, "", map[string]string{label.Reserved: stack}, nil); err != nil && !errdefs.IsConflict(err) {
			return fmt.Errorf("reserve the name %s: %w", name, err)
		}
	}
	return nil
}

// GiveUpVolume calls remove, which reports whether a volume is gone. Reserve does not create that volume again.
func (h *Host) GiveUpVolume(name string, remove func() bool) bool {
	owners := slices.DeleteFunc(h.taken(), func(taken string) bool { return !kept.IsDirectory(taken, name) })
	if len(owners) == 0 {
		return remove()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	gone := remove()
	for _, taken := range owners {
		if r, err := h.load(taken); err == nil && gone && len(r.Directories) > 0 {
			r.Directories = slices.DeleteFunc(r.Directories, func(m mount.Mount) bool { return m.Source == name })
			_ = h.save(taken, r) // otherwise the volume returns, which loses nothing
		}
	}
	return gone
}

// createEmpty creates a container that cannot start.
func (h *Host) createEmpty(ctx context.Context, name, hostname string, labels map[string]string, mounts []mount.Mount) error {
	o := client.ContainerCreateOptions{
		Name:       name,
		Config:     &container.Config{Image: moved, Entrypoint: []string{moved}, Hostname: cmp.Or(hostname, moved), Labels: labels},
		HostConfig: &container.HostConfig{NetworkMode: network.NetworkNone, Mounts: mounts},
	}
	_, err := h.Engine.API().ContainerCreate(ctx, o)
	if errdefs.IsNotFound(err) {
		if err = h.Helpers.ImportEmpty(ctx, moved); err == nil {
			_, err = h.Engine.API().ContainerCreate(ctx, o)
		}
	}
	return err
}

func (h *Host) removeUnstarted(ctx context.Context, which client.Filters) error {
	all, err := h.Engine.Containers(ctx, which.Add("status", string(container.StateCreated)))
	for _, c := range all {
		_, failure := h.Engine.API().ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{})
		err = errors.Join(err, unlessGone(failure))
	}
	return err
}

// KeepReserved creates the placeholders of projects again after each value of pruned, until ctx ends.
func (h *Host) KeepReserved(ctx context.Context, pruned <-chan struct{}) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pruned:
		}
		err := h.Reserve(ctx)
		pause := tick.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
		for attempt := 0; err != nil && attempt < 5 && tick.Sleep(ctx, pause.Next()); attempt++ {
			err = h.Reserve(ctx) // a prune that is under way may have taken their image, too
		}
		if err != nil && ctx.Err() == nil && !errdefs.IsUnavailable(engine.Classify(err)) {
			h.Log.Warn("cannot keep Docker Compose from starting a project", "error", err)
		}
	}
}
