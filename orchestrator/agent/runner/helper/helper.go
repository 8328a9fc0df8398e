// Package helper runs a program of the host in a helper container, which is not a task. The doctor command, builds and
// volume moves use helpers. Helpers also protect the images and volumes of sleeping tasks from a prune ([Keeper]).
//
// A helper gets its addresses in the same way as a container that a user connects to a cluster network.
package helper

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/networks"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Launcher starts and removes helpers.
type Launcher struct {
	Engine   *engine.Client
	Networks *networks.Manager
	// own has the names of this process's helpers as its keys.
	own sync.Map
}

// Spec describes a helper.
type Spec struct {
	// Name is the name of the container and of its image, which is empty. It begins with one of the
	// prefixes below.
	Name string
	// Image, if set, replaces the empty image. Such a helper has no network.
	Image string
	// Program is the path of a static binary on the host.
	Program string
	Args    []string
	// Lasting keeps its input open when this process ends.
	Lasting bool
	// Volumes are mounted read-only. A helper with volumes has no network.
	Volumes []string
	// TaskID is the ID of the attachment, Network the mesh network, and Others the container's other networks.
	TaskID  string
	Network protocol.AttachedTo
	Others  []protocol.AttachedTo
	// DNS are the name servers for the engine, and Hosts the additional entries of /etc/hosts as "name:address".
	DNS   []netip.Addr
	Hosts []string
	// Port is the TCP port of the container that is published as port Published of the node, or zero for none.
	Port, Published uint16
}

// Container is a running helper container. Writes go to its standard input, and reads return its
// standard output. At the end of the output, Read returns what the program wrote to standard
// error as an error.
type Container struct {
	io.Writer
	io.Reader
	launcher *Launcher
	name, id string
	attached *client.HijackedResponse
}

// The names of helpers begin with one of these.
const (
	DoctorPrefix = "meshd-doctor-"
	BuildPrefix  = "meshd-build-"
	MovePrefix   = "meshd-move-"
	SleepPrefix  = "meshd-sleep-"
)

// IsName reports whether a name begins like that of a helper.
func IsName(name string) bool {
	return slices.ContainsFunc([]string{DoctorPrefix, BuildPrefix, MovePrefix, SleepPrefix}, func(p string) bool { return strings.HasPrefix(name, p) })
}

const (
	// Label marks helpers and their images.
	Label = "mesh.helper"
	// removeTimeout limits the wait for the removal of a helper.
	removeTimeout = 10 * time.Second
	// emptyArchive is the size of a tar archive without files: two blocks of zeros.
	emptyArchive = 1024
)

// Start starts a helper. Its standard input is closed when this process ends. A helper
// that exits then leaves only its image behind, which RemoveStale removes.
func (l *Launcher) Start(ctx context.Context, s Spec) (_ *Container, err error) {
	h := &Container{launcher: l, name: s.Name}
	l.own.Store(s.Name, true)
	defer func() {
		if err != nil {
			err = errors.Join(engine.Classify(err), h.Close())
		}
	}()
	if s.Image == "" {
		err = l.ImportEmpty(ctx, s.Name)
	}
	if err != nil {
		return nil, fmt.Errorf("create an empty image: %w", err)
	}
	created, err := l.Engine.API().ContainerCreate(ctx, l.helperOptions(s))
	if err != nil {
		return nil, err
	}
	h.id = created.ID
	for _, n := range s.Others {
		name, settings := l.helperEndpoint(s.TaskID, n)
		if _, err := l.Engine.API().NetworkConnect(ctx, name, client.NetworkConnectOptions{Container: h.id, EndpointConfig: settings}); err != nil {
			return nil, err
		}
	}
	streams, err := l.Engine.API().ContainerAttach(ctx, h.id, client.ContainerAttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
	if err != nil {
		return nil, err
	}
	h.attached = &streams.HijackedResponse
	out, in := io.Pipe()
	h.Writer, h.Reader = streams.Conn, out
	go func() {
		var stderr bytes.Buffer
		_, err := stdcopy.StdCopy(in, &stderr, streams.Reader)
		if text := strings.TrimSpace(stderr.String()); err == nil && text != "" {
			err = errors.New(text)
		}
		in.CloseWithError(err) // nil is io.EOF
	}()
	_, err = l.Engine.API().ContainerStart(ctx, h.id, client.ContainerStartOptions{})
	return h, err
}

// ImportEmpty creates an empty image, so that no registry is needed.
func (l *Launcher) ImportEmpty(ctx context.Context, name string) error {
	return l.Engine.Import(ctx, bytes.NewReader(make([]byte, emptyArchive)), name, "LABEL "+Label+"="+name)
}

// helperEndpoint returns the engine's name of a network, and the settings of a helper there.
func (l *Launcher) helperEndpoint(task string, n protocol.AttachedTo) (string, *network.EndpointSettings) {
	settings := &network.EndpointSettings{IPAMConfig: containerspec.IPAM(n.Addrs), DriverOpts: map[string]string{netopt.Task: task}}
	return cmp.Or(l.Networks.NetworkName(n.ID), n.Name), settings
}

func (l *Launcher) helperOptions(s Spec) (o client.ContainerCreateOptions) {
	on, settings := l.helperEndpoint(s.TaskID, s.Network)
	if len(s.Others) > 0 {
		settings.DriverOpts[netopt.Interface] = netopt.MeshInterface
	}
	const program = "/program"
	mounts := []mount.Mount{{Type: mount.TypeBind, Source: s.Program, Target: program, ReadOnly: true}}
	for _, name := range s.Volumes {
		mounts = append(mounts, mount.Mount{
			Type: mount.TypeVolume, Source: name, Target: "/volumes/" + name, ReadOnly: true, VolumeOptions: &mount.VolumeOptions{NoCopy: true},
		})
	}
	o.Name = s.Name
	o.Config = &container.Config{
		Image: s.Name, Entrypoint: append([]string{program}, s.Args...), Labels: map[string]string{Label: s.Name},
		AttachStdin: true, AttachStdout: true, AttachStderr: true, OpenStdin: true, StdinOnce: !s.Lasting,
	}
	o.HostConfig = &container.HostConfig{
		AutoRemove: true, NetworkMode: container.NetworkMode(on), Mounts: mounts, ReadonlyRootfs: true,
		DNS: s.DNS, ExtraHosts: s.Hosts,
		CapDrop: []string{"ALL"}, LogConfig: container.LogConfig{Type: "none"},
		// The program has the SELinux label of a file on the host, which containers may not
		// access.
		SecurityOpt: []string{"no-new-privileges", "label=disable"},
	}
	if s.Image != "" {
		o.Config.Image, o.Config.User, o.Config.Healthcheck = s.Image, "0", &container.HealthConfig{Test: []string{"NONE"}}
	}
	if len(s.Volumes) > 0 || s.Image != "" {
		o.HostConfig.NetworkMode, o.Config.NetworkDisabled = network.NetworkNone, true
		return o
	}
	o.NetworkingConfig = &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{on: settings}}
	if s.Port != 0 {
		p := containerspec.Plan{Create: o}
		p.Publish([]swarm.PortConfig{{Protocol: network.TCP, TargetPort: uint32(s.Port), PublishedPort: uint32(s.Published)}})
	}
	return o
}

// ID returns the ID of the container.
func (h *Container) ID() string { return h.id }

// Disconnect closes the helper's input and output.
func (h *Container) Disconnect() { h.attached.Close() }

// Close stops the helper and removes it and its image.
func (h *Container) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), removeTimeout)
	defer cancel()
	defer h.launcher.own.Delete(h.name)
	if h.attached != nil {
		h.Disconnect()
	}
	var err error
	if h.id != "" {
		err = h.launcher.removeHelper(ctx, h.id)
	}
	return errors.Join(err, h.launcher.removeImage(ctx, h.name))
}

// isForeignHelper reports whether a container or an image is the helper of another process, or the
// helper's image. The label alone does not say that: any image may have it, and its containers
// inherit it.
func (l *Launcher) isForeignHelper(labels map[string]string, names []string) bool {
	name := labels[Label]
	_, own := l.own.Load(name)
	return !own && IsName(name) && (slices.Contains(names, "/"+name) || slices.Contains(names, name+":latest"))
}

// RemoveStale removes the helpers of earlier processes whose names begin with prefix.
func (l *Launcher) RemoveStale(ctx context.Context, prefix string) error {
	labelled := client.Filters{}.Add("label", Label)
	containers, err := l.Engine.API().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: maps.Clone(labelled)})
	if err != nil {
		return engine.Classify(err)
	}
	var errs []error
	for _, c := range containers.Items {
		if strings.HasPrefix(c.Labels[Label], prefix) && l.isForeignHelper(c.Labels, c.Names) {
			errs = append(errs, l.removeHelper(ctx, c.ID))
		}
	}
	images, err := l.Engine.API().ImageList(ctx, client.ImageListOptions{Filters: labelled})
	if err != nil {
		return errors.Join(append(errs, engine.Classify(err))...)
	}
	for _, i := range images.Items {
		if strings.HasPrefix(i.Labels[Label], prefix) && l.isForeignHelper(i.Labels, i.RepoTags) {
			errs = append(errs, l.removeImage(ctx, i.ID))
		}
	}
	return errors.Join(errs...)
}

// removeHelper removes a container. If the engine is already removing it, removeHelper waits
// until it is gone.
func (l *Launcher) removeHelper(ctx context.Context, id string) error {
	_, err := l.Engine.API().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	if errdefs.IsConflict(err) {
		gone := l.Engine.API().ContainerWait(ctx, id, client.ContainerWaitOptions{Condition: container.WaitConditionRemoved})
		select {
		case <-gone.Result:
			err = nil
		case err = <-gone.Error:
		}
	}
	if errdefs.IsNotFound(err) {
		return nil
	}
	return engine.Classify(err)
}

func (l *Launcher) removeImage(ctx context.Context, ref string) error {
	_, err := l.Engine.API().ImageRemove(ctx, ref, client.ImageRemoveOptions{Force: true, PruneChildren: true})
	if errdefs.IsNotFound(err) {
		return nil
	}
	return engine.Classify(err)
}
