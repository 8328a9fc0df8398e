package runner

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// A helper is a short-lived container that runs a program of the host. It is not a task. Its
// addresses are requested as for a container that a user connects to a cluster network.

// HelperSpec describes a helper.
type HelperSpec struct {
	// Name is the name of the container and of its image, which is empty. It begins with one of the
	// prefixes below.
	Name string
	// Program is the path of a static binary on the host.
	Program string
	Args    []string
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

// Helper is a running helper container. Writes go to its standard input, and reads return its
// standard output. At the end of the output, Read returns what the program wrote to standard
// error as an error.
type Helper struct {
	io.Writer
	io.Reader
	runner   *Runner
	name, id string
	attached *client.HijackedResponse
}

// The names of helpers begin with one of these.
const (
	HelperPrefix      = "meshd-doctor-"
	BuildHelperPrefix = "meshd-build-"
	MoveHelperPrefix  = "meshd-move-"
)

const (
	// labelHelper marks helpers and their images.
	labelHelper = "mesh.helper"
	// removeTimeout limits the wait for the removal of a helper.
	removeTimeout = 10 * time.Second
	// emptyArchive is the size of a tar archive without files: two blocks of zeros.
	emptyArchive = 1024
)

// StartHelper starts a helper. Its standard input is closed when this process ends. A helper
// that exits then leaves only its image behind, which RemoveHelpers removes.
func (r *Runner) StartHelper(ctx context.Context, s HelperSpec) (_ *Helper, err error) {
	h := &Helper{runner: r, name: s.Name}
	r.setHelper(s.Name, true)
	defer func() {
		if err != nil {
			err = errors.Join(convertError(err), h.Close())
		}
	}()
	if err := r.importEmpty(ctx, s.Name); err != nil {
		return nil, fmt.Errorf("create an empty image: %w", err)
	}
	created, err := r.engine().ContainerCreate(ctx, r.helperOptions(s))
	if err != nil {
		return nil, err
	}
	h.id = created.ID
	for _, n := range s.Others {
		name, settings := r.helperEndpoint(s.TaskID, n)
		if _, err := r.engine().NetworkConnect(ctx, name, client.NetworkConnectOptions{Container: h.id, EndpointConfig: settings}); err != nil {
			return nil, err
		}
	}
	streams, err := r.engine().ContainerAttach(ctx, h.id, client.ContainerAttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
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
	_, err = r.engine().ContainerStart(ctx, h.id, client.ContainerStartOptions{})
	return h, err
}

// importEmpty creates an empty image, so that no registry is needed.
func (r *Runner) importEmpty(ctx context.Context, name string) error {
	progress, err := r.engine().ImageImport(ctx, client.ImageImportSource{Source: bytes.NewReader(make([]byte, emptyArchive)), SourceName: "-"}, name,
		client.ImageImportOptions{Changes: []string{"LABEL " + labelHelper + "=" + name}})
	if err != nil {
		return err
	}
	defer progress.Close()
	for dec := json.NewDecoder(progress); ; {
		var line struct{ Error string }
		switch err := dec.Decode(&line); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case line.Error != "":
			return errors.New(line.Error)
		}
	}
}

// helperEndpoint returns the engine's name of a network, and the settings of a helper there.
func (r *Runner) helperEndpoint(task string, n protocol.AttachedTo) (string, *network.EndpointSettings) {
	r.mu.Lock()
	on := cmp.Or(r.networks[n.ID], n.Name)
	r.mu.Unlock()
	settings := &network.EndpointSettings{IPAMConfig: &network.EndpointIPAMConfig{}, DriverOpts: map[string]string{netopt.Task: task}}
	for _, a := range n.Addrs {
		if a.Addr().Is4() {
			settings.IPAMConfig.IPv4Address = a.Addr()
		} else {
			settings.IPAMConfig.IPv6Address = a.Addr()
		}
	}
	return on, settings
}

func (r *Runner) helperOptions(s HelperSpec) (o client.ContainerCreateOptions) {
	on, settings := r.helperEndpoint(s.TaskID, s.Network)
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
		Image: s.Name, Entrypoint: append([]string{program}, s.Args...), Labels: map[string]string{labelHelper: s.Name},
		AttachStdin: true, AttachStdout: true, AttachStderr: true, OpenStdin: true, StdinOnce: true,
	}
	o.HostConfig = &container.HostConfig{
		AutoRemove: true, NetworkMode: container.NetworkMode(on), Mounts: mounts, ReadonlyRootfs: true,
		DNS: s.DNS, ExtraHosts: s.Hosts,
		CapDrop: []string{"ALL"}, LogConfig: container.LogConfig{Type: "none"},
		// The program has the SELinux label of a file on the host, which containers may not
		// access.
		SecurityOpt: []string{"no-new-privileges", "label=disable"},
	}
	if len(s.Volumes) > 0 {
		o.HostConfig.NetworkMode, o.Config.NetworkDisabled = network.NetworkNone, true
		return o
	}
	o.NetworkingConfig = &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{on: settings}}
	if s.Port != 0 {
		p := plan{Create: o}
		p.publish([]swarm.PortConfig{{Protocol: network.TCP, TargetPort: uint32(s.Port), PublishedPort: uint32(s.Published)}})
	}
	return o
}

// ID returns the ID of the container.
func (h *Helper) ID() string { return h.id }

// Disconnect closes the helper's input and output.
func (h *Helper) Disconnect() { h.attached.Close() }

// Close stops the helper and removes it and its image.
func (h *Helper) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), removeTimeout)
	defer cancel()
	defer h.runner.setHelper(h.name, false)
	if h.attached != nil {
		h.Disconnect()
	}
	var err error
	if h.id != "" {
		err = h.runner.removeHelper(ctx, h.id)
	}
	return errors.Join(err, h.runner.removeImage(ctx, h.name))
}

// setHelper records whether a helper belongs to this process.
func (r *Runner) setHelper(name string, is bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if is {
		r.helpers[name] = true
	} else {
		delete(r.helpers, name)
	}
}

// isForeignHelper reports whether a container or an image is the helper of another process, or the
// helper's image. The label alone does not say that: any image may have it, and its containers
// inherit it.
func (r *Runner) isForeignHelper(labels map[string]string, names []string) bool {
	name := labels[labelHelper]
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.helpers[name] && (strings.HasPrefix(name, HelperPrefix) || strings.HasPrefix(name, BuildHelperPrefix) || strings.HasPrefix(name, MoveHelperPrefix)) &&
		(slices.Contains(names, "/"+name) || slices.Contains(names, name+":latest"))
}

// RemoveHelpers removes the helpers of earlier processes.
func (r *Runner) RemoveHelpers(ctx context.Context) error {
	labelled := client.Filters{}.Add("label", labelHelper)
	containers, err := r.engine().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: maps.Clone(labelled)})
	if err != nil {
		return convertError(err)
	}
	var errs []error
	for _, c := range containers.Items {
		if r.isForeignHelper(c.Labels, c.Names) {
			errs = append(errs, r.removeHelper(ctx, c.ID))
		}
	}
	images, err := r.engine().ImageList(ctx, client.ImageListOptions{Filters: labelled})
	if err != nil {
		return errors.Join(append(errs, convertError(err))...)
	}
	for _, i := range images.Items {
		if r.isForeignHelper(i.Labels, i.RepoTags) {
			errs = append(errs, r.removeImage(ctx, i.ID))
		}
	}
	return errors.Join(errs...)
}

// removeHelper removes a container. If the engine is already removing it, removeHelper waits
// until it is gone.
func (r *Runner) removeHelper(ctx context.Context, id string) error {
	_, err := r.engine().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	if errdefs.IsConflict(err) {
		gone := r.engine().ContainerWait(ctx, id, client.ContainerWaitOptions{Condition: container.WaitConditionRemoved})
		select {
		case <-gone.Result:
			err = nil
		case err = <-gone.Error:
		}
	}
	if errdefs.IsNotFound(err) {
		return nil
	}
	return convertError(err)
}

func (r *Runner) removeImage(ctx context.Context, ref string) error {
	_, err := r.engine().ImageRemove(ctx, ref, client.ImageRemoveOptions{Force: true, PruneChildren: true})
	if errdefs.IsNotFound(err) {
		return nil
	}
	return convertError(err)
}
