// Package takeover moves the projects of a node from Docker Compose to the cluster, and back.
//
// This package is internal to meshd. Other modules should not import it.
//
//	Take    records Compose's containers, stops them, names their anonymous volumes, and removes their networks
//	Finish  removes them, once the stack runs
//	Return  undoes Take, or creates them again from the record, with the same host names and data
//
// Each step can be repeated after a crash. From Take to Return, a placeholder has the name of each container (reserve.go).
package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/agent/runner/pull"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol/project"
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

	mu sync.Mutex // held during a step
}

// record is what it takes to return a project.
type record struct {
	// Reserved has the containers that Compose would create, by name.
	Reserved map[string]project.Container
	// Originals are Compose's containers, and Networks its networks, as they were before Take.
	Originals []container.InspectResponse
	Networks  []network.Network
	// Renamed has the new names of anonymous volumes.
	Renamed  map[string]string
	Finished bool
}

// moved is the name of the placeholders' image and command, and of a network that does not exist. Users find it in the engine's errors.
const moved = "moved-to-meshctl-compose"

// suffix ends the name of an original, and of the image with its files.
const suffix = "before-meshd"

func (h *Host) file(name string) string { return filepath.Join(h.Dir, url.PathEscape(name)+".json") }

// load returns the record of a project, which is empty if it was not taken.
func (h *Host) load(name string) (*record, error) {
	r := &record{Reserved: map[string]project.Container{}, Renamed: map[string]string{}}
	if err := durable.ReadJSON(h.file(name), r); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return r, nil
}

func (h *Host) save(name string, r *record) error {
	return cmp.Or(os.MkdirAll(h.Dir, 0o700), durable.WriteJSON(h.file(name), r))
}

// taken returns the names of the projects that have a record.
func (h *Host) taken() (names []string) {
	entries, _ := os.ReadDir(h.Dir) // most nodes have none
	for _, e := range entries {
		if name, found := strings.CutSuffix(e.Name(), ".json"); found {
			names = append(names, name)
		}
	}
	return names
}

// Take implements project.CallTake.
func (h *Host) Take(ctx context.Context, m project.Move) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	r, err := h.load(m.Project)
	if err != nil {
		return err
	}
	all, err := h.containers(ctx, m.Project)
	if err != nil {
		return err
	}
	for _, c := range all {
		switch d := describe(c); {
		case d.Running && (!m.Stop || d.OneOff):
			return fmt.Errorf("container %s of Docker Compose is running", d.Name)
		case !d.OneOff && !slices.ContainsFunc(r.Originals, func(o container.InspectResponse) bool { return o.ID == c.ID }):
			r.Originals = append(slices.DeleteFunc(r.Originals, func(o container.InspectResponse) bool { return o.Name == c.Name }), c)
			r.Reserved[d.Name], r.Finished = project.Container{Name: d.Name}, false
		}
	}
	for _, c := range m.Containers {
		if _, known := r.Reserved[c.Name]; !known || c.Image != "" {
			r.Reserved[c.Name] = c
		}
	}
	list, err := h.Engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: ofProject(m.Project)})
	for _, n := range list.Items {
		if !slices.Contains(m.Shared, n.Name) {
			r.Networks = append(slices.DeleteFunc(r.Networks, func(o network.Network) bool { return o.Name == n.Name }), n.Network)
		}
	}
	for from, to := range m.Rename {
		r.Renamed[from], err = to, errors.Join(err, h.Storage.CheckRename(ctx, from, to))
	}
	for _, dir := range m.Missing {
		err = cmp.Or(err, storage.CreateDirectory(dir))
	}
	if err := cmp.Or(err, h.save(m.Project, r)); err != nil {
		return err
	}
	return h.displace(ctx, m, r)
}

// displace frees the names, the volumes and the networks of a project.
func (h *Host) displace(ctx context.Context, m project.Move, r *record) error {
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

// Finish implements project.CallFinish. The originals cannot stay, because Compose would replace them with containers that it can start.
// Their files outside of volumes remain as images.
func (h *Host) Finish(ctx context.Context, m project.Move) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	r, err := h.load(m.Project)
	if err != nil || r.Finished {
		return err
	}
	api := h.Engine.API()
	for _, c := range r.Originals {
		if c.State.Status != container.StateCreated {
			_, err = api.ContainerCommit(ctx, c.ID, client.ContainerCommitOptions{Reference: fmt.Sprintf("%s:%.100s-%.6s", suffix, c.Name[1:], c.ID)})
		}
		if unlessGone(err) == nil {
			_, err = api.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{})
		}
		if unlessGone(err) != nil {
			return fmt.Errorf("remove container %s-%s: %w", c.Name[1:], suffix, err)
		}
	}
	r.Finished = true
	return h.save(m.Project, r)
}

// Adopt implements project.CallAdopt. It returns the volumes that the task had.
func (h *Host) Adopt(ctx context.Context, a project.Adoption) (names []string, _ error) {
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
