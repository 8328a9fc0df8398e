package takeover

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func ofProject(name string) client.Filters {
	return client.Filters{}.Add("label", label.ComposeProject+"="+name)
}

// containers returns Compose's containers of a project, in the order in which it has started them.
func (h *Host) containers(ctx context.Context, name string) (all []container.InspectResponse, _ error) {
	list, err := h.Engine.Containers(ctx, ofProject(name).Add("label", label.ComposeOneOff))
	for _, c := range list {
		found, err := h.Engine.API().ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if unlessGone(err) != nil {
			return nil, err
		}
		if err == nil && c.Labels[netopt.Task] == "" {
			all = append(all, found.Container)
		}
	}
	slices.SortFunc(all, func(a, b container.InspectResponse) int { return strings.Compare(a.State.StartedAt, b.State.StartedAt) })
	return all, err
}

func describe(c container.InspectResponse) composeapi.Container {
	labels := c.Config.Labels
	d := composeapi.Container{
		Name: c.Name[1:], Service: labels[label.ComposeService], Hostname: c.Config.Hostname, Directory: labels[label.ComposeProject+".working_dir"],
		Running: c.State.Running, OneOff: labels[label.ComposeOneOff] != "False", Tag: c.Config.Image, Image: c.Image, Mounts: map[string]string{},
	}
	d.Unhealthy = c.State.Health != nil && c.State.Health.Status == container.Unhealthy
	d.Slot, _ = strconv.Atoi(labels[label.ComposeNumber]) // one-off commands have none
	for _, m := range c.Mounts {
		if m.RW && (m.Type == mount.TypeVolume || m.Type == mount.TypeBind) {
			d.Mounts[path.Clean(m.Destination)] = cmp.Or(m.Name, m.Source)
		}
	}
	return d
}

// Inventory implements composeapi.Inventories.
func (h *Host) Inventory(ctx context.Context, req composeapi.InventoryRequest) (composeapi.Inventory, error) {
	s := composeapi.Inventory{Machine: composeapi.ThisMachine(), Taken: slices.Contains(h.taken(), req.Project),
		Inodes: map[string]uint64{}, Networks: map[string]composeapi.Network{}}
	for _, p := range req.Paths {
		if stat := new(syscall.Stat_t); syscall.Stat(p, stat) == nil && storage.HasData(p) {
			s.Inodes[p] = stat.Ino
		}
	}
	own, err := h.containers(ctx, req.Project)
	for _, c := range own {
		if d := describe(c); d.Running || !d.OneOff {
			d.Image, d.OnlyIPv4 = h.imageOf(ctx, c), h.onlyIPv4(ctx, c)
			s.Containers = append(s.Containers, d)
		}
	}
	named, volumesErr := h.Engine.API().VolumeList(ctx, client.VolumeListOptions{Filters: ofProject(req.Project)})
	networks, networksErr := h.Engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("type", "custom").Add("scope", "local")})
	all, allErr := h.Engine.Containers(ctx, nil)
	directoriesErr := h.listDirectories(ctx, req.Project, all, &s)
	s.Ran = len(own)+len(named.Items) > 0 || storage.HasData(h.ranFile(req.Project))
	for _, n := range networks.Items {
		guest := func(c container.Summary) bool {
			return c.Labels[label.ComposeProject] != req.Project && c.NetworkSettings != nil && c.NetworkSettings.Networks[n.Name] != nil
		}
		if ours := n.Labels[label.ComposeProject] == req.Project; n.Labels[netopt.Network] == "" {
			s.Networks[n.Name], s.Ran = composeapi.Network{Shared: !ours || slices.ContainsFunc(all, guest), Internal: n.Internal}, s.Ran || ours
		}
	}
	return s, errors.Join(err, volumesErr, networksErr, allErr, directoriesErr)
}

// onlyIPv4 returns composeapi.Container.OnlyIPv4. The engine's proxy translates such connections, and hides their clients.
func (h *Host) onlyIPv4(ctx context.Context, c container.InspectResponse) (ports []string) {
	if !c.State.Running || c.NetworkSettings == nil || len(c.NetworkSettings.Ports) == 0 {
		return nil
	}
	l, _ := netns.Inspect(ctx, h.Engine, c.ID) // after an error, no socket is known
	protocols := map[network.IPProtocol]uint8{network.TCP: syscall.IPPROTO_TCP, network.UDP: syscall.IPPROTO_UDP}
	for port, bindings := range c.NetworkSettings.Ports {
		offered := slices.ContainsFunc(bindings, func(b network.PortBinding) bool { return b.HostIP.Is6() && !b.HostIP.IsLoopback() })
		if offered && l.PublicIPv6 && l.OnlyIPv4(protocols[port.Proto()], port.Num()) {
			ports = append(ports, port.String())
		}
	}
	slices.Sort(ports)
	return ports
}

// listDirectories adds the state of a project's directories to a survey. all are the engine's containers.
func (h *Host) listDirectories(ctx context.Context, name string, all []container.Summary, s *composeapi.Inventory) error {
	for _, c := range all {
		if c.Labels[label.ComposeProject] == name && h.Storage.ReplacedDirectory(c.ID) != "" {
			s.Replaced = append(s.Replaced, c.Labels[label.ComposeService])
		}
	}
	list, err := h.Engine.API().VolumeList(ctx, client.VolumeListOptions{Filters: client.Filters{}.Add("label", store.StackLabel+"="+name)})
	for _, v := range list.Items {
		if kept.IsDirectory(name, v.Name) && h.WasEmpty(ctx, v.Name) {
			s.Empty = append(s.Empty, v.Name)
		}
	}
	return err
}

// imageOf returns the ID of an image with the content that a container runs. With containerd's image store, a build of the same content
// removes the container's image, and gives its tag another ID.
func (h *Host) imageOf(ctx context.Context, c container.InspectResponse) string {
	if c.ImageManifestDescriptor == nil || h.imageID(ctx, c.Image) != "" {
		return c.Image
	}
	tagged, _ := h.Engine.API().ImageInspect(ctx, c.Config.Image, client.ImageInspectWithManifests(true)) // it need not exist
	for _, m := range tagged.Manifests {
		if m.Descriptor.Digest == c.ImageManifestDescriptor.Digest {
			return tagged.ID
		}
	}
	return c.Image
}

// Image implements composeapi.InspectImage.
func (h *Host) Image(ctx context.Context, req composeapi.ImageRequest) (composeapi.Image, error) {
	var raw bytes.Buffer
	inspect := func(name string) (string, error) {
		found, err := h.Engine.API().ImageInspect(ctx, name, client.ImageInspectWithRawResponse(&raw))
		return found.ID, engine.Classify(err)
	}
	_, err := inspect(req.Ref)
	if _, id, pinned := strings.Cut(req.Ref, "@"); errdefs.IsNotFound(err) && pinned {
		_, err = inspect(id) // an image without a registry
	}
	if errdefs.IsNotFound(err) && req.Pull {
		_, err = h.Puller.WithImage(ctx, req.Ref, agent.Task{Assignment: protocol.Assignment{RegistryAuth: req.Auth}}, inspect)
	}
	var image struct{ Config container.Config }
	err = cmp.Or(err, json.Unmarshal(raw.Bytes(), &image))
	return composeapi.ImageOf(req.Ref, &image.Config), err
}
