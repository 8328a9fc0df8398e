package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
)

// record is what it takes to return a project.
type record struct {
	// Reserved has the containers that Compose would create, by name.
	Reserved map[string]composeapi.Container
	// Originals are Compose's containers, and Networks its networks, as they were before Take.
	Originals []container.InspectResponse
	Networks  []network.Network
	// Renamed has the new names of anonymous volumes.
	Renamed  map[string]string
	Finished bool
	// Copied lists the IDs of the originals whose files have gone to a volume.
	Copied []string
	// Outdated lists the names of the originals whose services have had other mounts.
	Outdated []string
	// Tagged has the image that the tag of a container stood for when its service got its present image, by the container's name.
	Tagged map[string]string
	// Directories and Client are those of the last composeapi.Move.
	Directories []mount.Mount
	Client      string
}

func (h *Host) file(name string) string { return filepath.Join(h.Dir, url.PathEscape(name)+".json") }

// ranFile exists if a project has run in place until "down", so that it does so again.
func (h *Host) ranFile(name string) string { return filepath.Join(h.Dir, url.PathEscape(name)+".ran") }

// load returns the record of a project, which is empty if it was not taken.
func (h *Host) load(name string) (*record, error) {
	r := &record{Reserved: map[string]composeapi.Container{}, Renamed: map[string]string{}, Tagged: map[string]string{}}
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

// plan returns the record of a project after a move. It changes nothing.
func (h *Host) plan(ctx context.Context, m composeapi.Move) (*record, error) {
	r, err := h.load(m.Project)
	if err != nil {
		return nil, err
	}
	if err := h.addOriginals(ctx, m, r); err != nil {
		return nil, err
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
	for _, c := range m.Containers {
		h.addContainer(ctx, c, r)
	}
	r.Directories, r.Client = m.Directories, ""
	ran := slices.ContainsFunc(r.Originals, func(c container.InspectResponse) bool { return c.State.Running })
	if ran && !r.Finished && composeapi.IsNearby(m.Client) { // it may have died while it waited for another move
		r.Client = m.Client
	}
	return r, errors.Join(err, h.checkCopies(ctx, m, r))
}

// addOriginals records the containers that Compose has now.
func (h *Host) addOriginals(ctx context.Context, m composeapi.Move, r *record) error {
	all, err := h.containers(ctx, m.Project)
	for _, c := range all {
		switch d := describe(c); {
		case d.Running && (!m.Stop || d.OneOff):
			return fmt.Errorf("container %s of Docker Compose is running", d.Name)
		case !d.OneOff && !slices.ContainsFunc(r.Originals, func(o container.InspectResponse) bool { return o.ID == c.ID }):
			r.Originals = append(slices.DeleteFunc(r.Originals, func(o container.InspectResponse) bool { return o.Name == c.Name }), c)
			r.Reserved[d.Name], r.Finished = composeapi.Container{Name: d.Name}, false
		}
	}
	return err
}

// addContainer records what a deploy gives the task that stands for a container. Only those that are deployed have an image.
func (h *Host) addContainer(ctx context.Context, c composeapi.Container, r *record) {
	old, known := r.Reserved[c.Name]
	if known && c.Image == "" {
		return
	}
	r.Reserved[c.Name] = c
	if c.Image != old.Image {
		r.Tagged[c.Name] = h.imageID(ctx, c.Tag)
	}
	for _, o := range r.Originals {
		if isReplica(o, c.Service, c.Slot) && c.Writes != nil && !r.hasMounts(o, c) && !slices.Contains(r.Outdated, o.Name[1:]) {
			r.Outdated = append(r.Outdated, o.Name[1:])
		}
	}
}

// isReplica reports whether an original is a replica of a service. Its name does not tell, since Compose 1 has used others.
func isReplica(original container.InspectResponse, service string, slot int) bool {
	d := describe(original)
	return d.Service == service && d.Slot == slot
}

// keptMounts returns the volumes that the task for an original has, and that the project does not name.
func (r *record) keptMounts(original container.InspectResponse) map[string]string {
	kept := map[string]string{}
	for _, c := range r.Reserved {
		if isReplica(original, c.Service, c.Slot) {
			maps.Copy(kept, c.Mounts)
		}
	}
	return kept
}

// hasMounts reports whether the clone of an original would write to the same data as the task that stands for it.
func (r *record) hasMounts(original container.InspectResponse, task composeapi.Container) bool {
	had := describe(original).Mounts
	for target, source := range had {
		had[target] = cmp.Or(r.Renamed[source], source)
	}
	maps.Copy(had, task.Mounts)
	maps.DeleteFunc(had, func(target, source string) bool { // Compose ignores ":ro" in volumes_from
		return task.Writes[target] == "" && composeapi.SameSource(source, task.Sources[target])
	})
	return maps.EqualFunc(had, task.Writes, composeapi.SameSource)
}

// imageID returns the ID of an image, or "" if the engine lacks it.
func (h *Host) imageID(ctx context.Context, name string) string {
	found, _ := h.Engine.API().ImageInspect(ctx, name)
	return found.ID
}
