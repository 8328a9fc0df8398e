package takeover

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Return implements composeapi.Return. The stack must have been removed.
func (h *Host) Return(ctx context.Context, m composeapi.Move) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.giveBack(ctx, m)
}

func (h *Host) giveBack(ctx context.Context, m composeapi.Move) error {
	r, err := h.load(m.Project)
	if err != nil {
		return err
	}
	if left, err := h.Engine.TaskContainers(ctx, ofProject(m.Project).Add("status", "running", "paused")); err != nil || len(left) > 0 {
		return cmp.Or(err, errors.New("tasks of the project are still running"))
	}
	switch err = cmp.Or(h.removeOverlays(ctx, m.Project, r), h.removeUnstarted(ctx, client.Filters{}.Add("label", label.Reserved+"="+m.Project))); {
	case err != nil:
	case m.Discard: // those of an earlier call
		err = h.removeUnstarted(ctx, ofProject(m.Project).Add("label", label.ComposeOneOff))
	default:
		err = h.restore(ctx, m.Project, r)
	}
	if err != nil {
		return err
	}
	for _, c := range r.Originals {
		if m.Start && c.State.Running {
			_, failure := h.Engine.API().ContainerStart(ctx, c.Name[1:], client.ContainerStartOptions{})
			err = errors.Join(err, failure)
		}
	}
	if m.Discard {
		err = errors.Join(err, os.RemoveAll(h.ranFile(m.Project)))
	} else if r.Finished {
		err = errors.Join(err, durable.WriteFile(h.ranFile(m.Project), nil))
	}
	return errors.Join(err, os.RemoveAll(h.file(m.Project)))
}

// Leave returns all projects, because the node leaves its cluster. One whose volumes have moved away keeps its placeholders, since Compose
// would start it without its data.
func (h *Host) Leave(ctx context.Context) (err error) {
	for _, name := range h.taken() {
		r, failure := h.load(name)
		if failure == nil && h.hasVolumes(ctx, r) {
			failure = h.Return(ctx, composeapi.Move{Project: name})
		}
		err = errors.Join(err, failure, os.RemoveAll(h.file(name)))
	}
	return err
}

// Forget drops the records of all projects, and leaves their placeholders. So Compose does not start them on the copy of a machine.
func (h *Host) Forget() (err error) {
	for _, name := range h.taken() {
		err = errors.Join(err, os.RemoveAll(h.file(name)))
	}
	return err
}

func (h *Host) hasVolumes(ctx context.Context, r *record) bool {
	names := map[string]string{}
	for _, c := range r.Originals {
		for _, m := range c.Mounts {
			names[m.Name] = cmp.Or(r.Renamed[m.Name], m.Name)
		}
	}
	delete(names, "")
	return len(h.mountsOf(ctx, names)) == len(names)
}

// removeOverlays removes what the engine still has of the stack's networks. Compose would take them for its own.
func (h *Host) removeOverlays(ctx context.Context, name string, r *record) error {
	defer h.Helpers.Networks.ForgetNetworks()
	list, err := h.Engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", netopt.Network)})
	for _, n := range list.Items {
		if n.Name == name+"_default" || slices.ContainsFunc(r.Networks, func(o network.Network) bool { return o.Name == n.Name }) {
			_, failure := h.Engine.API().NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
			err = errors.Join(err, unlessGone(failure))
		}
	}
	return err
}

// restore gives Compose its networks, images and containers.
func (h *Host) restore(ctx context.Context, name string, r *record) (err error) {
	for _, n := range r.Networks {
		err = errors.Join(err, h.createNetwork(ctx, n))
	}
	for _, c := range r.Reserved {
		if r.Finished {
			err = errors.Join(err, h.tag(ctx, c, r))
		}
	}
	sourcesFirst := func(a, b container.InspectResponse) int {
		return len(a.HostConfig.VolumesFrom) - len(b.HostConfig.VolumesFrom)
	}
	for _, c := range slices.SortedStableFunc(slices.Values(r.Originals), sourcesFirst) {
		if slices.Contains(r.Copied, c.ID) { // the volume has newer data, and only a clone can mount it
			err = errors.Join(err, h.remove(ctx, c))
		}
		_, failure := h.Engine.API().ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if errdefs.IsNotFound(failure) {
			failure = h.clone(ctx, c, r)
		} else if failure == nil {
			failure = h.revive(ctx, c, r)
		}
		err = errors.Join(err, failure)
	}
	for _, c := range r.Reserved {
		if err == nil {
			err = h.bequeath(ctx, name, c)
		}
	}
	return err
}

// tag gives Compose the image that a task has run, because an older one may not read the data any more. A tag stays where it is if a
// pull or a build has moved it since the deploy. Records of earlier versions do not tell, so then the newer image counts.
func (h *Host) tag(ctx context.Context, c composeapi.Container, r *record) error {
	image, err := h.Puller.Images().Find(ctx, c.Image)
	if err != nil || strings.Contains(c.Tag, "@") {
		return nil //nolint:nilerr // the task has run on another node
	}
	ran, err := h.Engine.API().ImageInspect(ctx, image)
	now, missing := h.Engine.API().ImageInspect(ctx, c.Tag)
	before, known := r.Tagged[c.Name]
	moved := known && now.ID != before || !known && !createdAt(now).Before(createdAt(ran))
	if err != nil || missing == nil && moved {
		return unlessGone(err)
	}
	_, err = h.Engine.API().ImageTag(ctx, client.ImageTagOptions{Source: image, Target: c.Tag})
	return err
}

func createdAt(image client.ImageInspectResult) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, image.Created) // an image need not have one
	return at
}

func (h *Host) createNetwork(ctx context.Context, n network.Network) error {
	if _, err := h.Engine.API().NetworkInspect(ctx, n.Name, client.NetworkInspectOptions{}); !errdefs.IsNotFound(err) {
		return err
	}
	o := client.NetworkCreateOptions{
		Driver: n.Driver, IPAM: &n.IPAM, EnableIPv6: &n.EnableIPv6, Internal: n.Internal, Attachable: n.Attachable, Options: n.Options, Labels: n.Labels,
	}
	_, err := h.Engine.API().NetworkCreate(ctx, n.Name, o)
	if err != nil { // another network may have its subnet now
		o.IPAM = nil
		_, err = h.Engine.API().NetworkCreate(ctx, n.Name, o)
	}
	return err
}

// revive undoes Take for a container that still exists.
func (h *Host) revive(ctx context.Context, c container.InspectResponse, r *record) error {
	for _, m := range c.Mounts {
		if name := r.Renamed[m.Name]; name != "" && !storage.HasData(m.Source) {
			if err := unlessGone(h.Storage.Rename(ctx, name, m.Name, nil)); err != nil {
				return err
			}
		}
	}
	_, err := h.Engine.API().ContainerUpdate(ctx, c.ID, client.ContainerUpdateOptions{RestartPolicy: &c.HostConfig.RestartPolicy})
	return errors.Join(err, h.rename(ctx, c.ID, c.Name), h.reconnect(ctx, c.ID, c))
}

// reconnect gives a container the networks of an original. They may have new IDs.
func (h *Host) reconnect(ctx context.Context, id string, c container.InspectResponse) (err error) {
	api, leave := h.Engine.API(), client.NetworkDisconnectOptions{Container: id, Force: true}
	_, _ = api.NetworkDisconnect(ctx, moved, leave) // it need not be connected
	for name, e := range c.NetworkSettings.Networks {
		if container.NetworkMode(name).IsUserDefined() {
			_, _ = api.NetworkDisconnect(ctx, name, leave) // likewise
			_, failure := api.NetworkConnect(ctx, name, client.NetworkConnectOptions{Container: id, EndpointConfig: &network.EndpointSettings{
				IPAMConfig: e.IPAMConfig, Links: e.Links, Aliases: e.Aliases, DriverOpts: e.DriverOpts, GwPriority: e.GwPriority,
			}})
			err = errors.Join(err, failure)
		}
	}
	return err
}

// clone creates an original again. Compose starts it as it is, with its host name, unless the project has changed. "docker compose start"
// does not look at the project, so an original with former mounts becomes a container that cannot start.
func (h *Host) clone(ctx context.Context, c container.InspectResponse, r *record) error {
	kept, host := map[string]string{}, *c.HostConfig
	for _, m := range c.Mounts {
		if name := r.Renamed[m.Name]; name != "" {
			kept[m.Destination] = name
		}
	}
	for i := range host.VolumesFrom {
		for _, o := range r.Originals { // their IDs are gone
			host.VolumesFrom[i] = strings.Replace(host.VolumesFrom[i], o.ID, o.Name[1:], 1)
		}
	}
	maps.Copy(kept, r.keptMounts(c))
	heir := describe(c)
	heir.Mounts = kept
	if r.Finished && slices.Contains(r.Outdated, heir.Name) {
		heir.Mounts = r.keptMounts(c)
		return h.bequeath(ctx, c.Config.Labels[label.ComposeProject], heir)
	}
	host.Mounts = append(slices.DeleteFunc(slices.Clone(host.Mounts), func(m mount.Mount) bool { return kept[path.Clean(m.Target)] != "" }), h.mountsOf(ctx, kept)...)
	host.Binds = slices.DeleteFunc(slices.Clone(host.Binds), func(bind string) bool { return kept[path.Clean(strings.Split(bind+":", ":")[1])] != "" })
	config := *c.Config
	if !r.Finished && h.imageID(ctx, config.Image) != c.Image && h.imageID(ctx, savedImage(c)) != "" { // an undo must not upgrade it
		config.Image = savedImage(c)
	}
	created, err := h.Engine.API().ContainerCreate(ctx, client.ContainerCreateOptions{Name: c.Name[1:], Config: &config, HostConfig: &host})
	switch {
	case errdefs.IsConflict(err): // an earlier attempt has created it
		return nil
	case errdefs.IsNotFound(err), errdefs.IsInvalidArgument(err): // its image or a path is gone, so Compose has to replace it anyway
		return h.bequeath(ctx, c.Config.Labels[label.ComposeProject], heir)
	case err != nil:
		return err
	}
	return h.reconnect(ctx, created.ID, c)
}

// bequeath creates a container that Compose replaces, unless there is one with its name. Its successor inherits its volumes.
func (h *Host) bequeath(ctx context.Context, name string, c composeapi.Container) error {
	mounts := h.mountsOf(ctx, c.Mounts)
	if len(mounts) == 0 && c.Hostname == "" {
		return nil
	}
	err := h.createEmpty(ctx, c.Name, c.Hostname, map[string]string{
		label.ComposeProject: name, label.ComposeService: c.Service, label.ComposeNumber: strconv.Itoa(c.Slot), label.ComposeOneOff: "False", label.ComposeHash: moved,
	}, mounts)
	if errdefs.IsConflict(err) {
		return nil
	}
	return err
}

// mountsOf returns the mounts of those volumes that exist. names has them by target.
func (h *Host) mountsOf(ctx context.Context, names map[string]string) (mounts []mount.Mount) {
	for target, name := range names {
		if _, err := h.Storage.InspectVolume(ctx, name); !errdefs.IsNotFound(err) {
			mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Source: name, Target: target})
		}
	}
	return mounts
}
