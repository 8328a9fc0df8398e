package meshd

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// simHost is an engine whose volumes are real directories. Each of its tasks has one mount.
type simHost struct {
	*simEngine
	name, dir string
	ledger    *ledger
	// changed gets a value when the volumes may have changed, and described when the description has.
	changed, described chan struct{}
	full               atomic.Bool
	unmounted          bool // the test's goroutine only

	// busy makes each operation on volumes and their containers atomic, and guards protected.
	busy      sync.Mutex
	protected map[string]int
}

// startVolumes assembles the parts of a worker's daemon that handle volumes, and returns the handler of the managers' orders.
func (n *simNode) startVolumes(ctx context.Context, g *errgroup.Group, client *rpc.Client, cfg *agent.Config) http.Handler {
	h := n.host
	port := rpc.NewServer(rpc.Config{Keeper: n.keeper, Worker: true, Network: n.sim.network.Host(n.name), Logger: cfg.Logger})
	peers := bulk.New(bulk.Config{
		NodeID: n.id, Incoming: port.Bulk(), Dial: client.DialBulk, Logger: cfg.Logger,
		Addrs: func(p protocol.Node) []string {
			return []string{netip.AddrPortFrom(p.DataAddr, n.addr.Port()).String()}
		},
		Manager: func(context.Context) string { return cfg.Managers[0].Addr },
		DialManager: func(context.Context, string) (net.Conn, certs.Identity, error) {
			return nil, certs.Identity{}, errors.New("simulated managers relay nothing")
		},
	})
	n.sim.must(port.Listen(n.addr.String()))
	d := disk.New(disk.Config{Engine: h, Journal: filepath.Join(h.dir, "journal"), Peers: peers, Protect: h.protect, Logger: cfg.Logger})
	peers.Handle(disk.PeerPath, http.HandlerFunc(d.ServePeer))
	cfg.Runner, cfg.Engine, cfg.Volumes, cfg.Views = h, h, d, func(v agent.View) { peers.SetNodes(v.Nodes) }
	h.locked(func() { h.protected = map[string]int{} }) // they end with their daemon
	g.Go(func() error { defer port.Close(); return port.Serve(ctx) })
	g.Go(func() error { return peers.Run(ctx) })
	g.Go(func() error {
		defer d.Start(ctx)()
		<-ctx.Done()
		return nil
	})
	return d
}

func (h *simHost) locked(fn func()) {
	h.busy.Lock()
	defer h.busy.Unlock()
	fn()
}

func nudge(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func mountOf(t swarm.TaskSpec) mount.Mount { return t.ContainerSpec.Mounts[0] }

// root is the engine's directory. hidden has what is not visible there: the disk while it is unmounted, and else its mount point.
func (h *simHost) root() string   { return filepath.Join(h.dir, "engine") }
func (h *simHost) hidden() string { return filepath.Join(h.dir, "hidden") }

func dataDir(root, name string) string { return filepath.Join(root, "volumes", name, "_data") }

// Describe implements agent.Engine.
func (h *simHost) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	d, err := h.Engine.Describe(ctx)
	d.Hostname, d.Engine.Plugins = h.name, []swarm.PluginDescription{store.Plugin(capability.VolumeOps)}
	if err == nil && h.full.Load() {
		d.Engine.Labels[label.DiskFull] = placement.NoSpace
	}
	return d, err
}

// DescriptionChanges implements agent.Engine.
func (h *simHost) DescriptionChanges() <-chan struct{} { return h.described }

// Prepare implements agent.Runner. As in Docker, any mount creates a missing volume.
func (h *simHost) Prepare(ctx context.Context, t agent.Task) (string, error) {
	if h.full.Load() {
		return "", syscall.ENOSPC
	}
	id, err := h.simEngine.Prepare(ctx, t)
	if err != nil {
		return id, err
	}
	return id, h.CreateVolume(ctx, mountOf(t.Task.Spec).Source, storage.VolumeSpec{})
}

func (h *simHost) task(container string) agent.Task {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tasks[container]
}

// Start implements agent.Runner.
func (h *simHost) Start(ctx context.Context, id string) (agent.Process, error) {
	if err := h.delay(ctx, 500*time.Millisecond); err != nil {
		return agent.Process{}, err
	}
	h.busy.Lock()
	defer h.busy.Unlock()
	t := h.task(id)
	if state := h.State(t.Task.ID); state == agent.ContainerNone {
		return agent.Process{}, errdefs.ErrNotFound.WithMessage("No such container: " + id)
	} else if state == agent.ContainerCreated {
		h.ledger.start(h, t)
	}
	return h.Engine.Start(ctx, id)
}

// Stop implements agent.Runner. A task writes until its end.
func (h *simHost) Stop(ctx context.Context, id string, seconds *int) error {
	if t := h.task(id); h.State(t.Task.ID) == agent.ContainerRunning {
		if err := h.delay(ctx, 3*time.Second); err != nil {
			return err
		}
		h.write()
	}
	return h.Engine.Stop(ctx, id, seconds)
}

// write lets all running tasks write.
func (h *simHost) write() {
	h.busy.Lock()
	defer h.busy.Unlock()
	for _, t := range h.alive() {
		if m := mountOf(t.Task.Spec); !m.ReadOnly {
			h.ledger.write(h, m.Source)
		}
	}
}

func (h *simHost) names() (out []string) {
	entries, _ := os.ReadDir(filepath.Join(h.root(), "volumes"))
	for _, e := range entries {
		if (protocol.Volume{Name: e.Name()}).Valid() {
			out = append(out, e.Name())
		}
	}
	return out
}

// Volumes implements agent.Engine.
func (h *simHost) Volumes(context.Context) (out []protocol.Volume, changed <-chan struct{}, err error) {
	for _, name := range h.names() {
		files, _ := os.ReadDir(dataDir(h.root(), name))
		out = append(out, protocol.Volume{Name: name, Options: volumes.Checksum("local", nil), Empty: len(files) == 0})
	}
	return out, h.changed, nil
}

// DataRoot implements disk.Engine.
func (h *simHost) DataRoot(context.Context) (dir string, uid, gid int, err error) {
	return h.root(), 0, 0, nil
}

// InspectVolume implements disk.Engine.
func (h *simHost) InspectVolume(_ context.Context, name string) (volume.Volume, error) {
	if !slices.Contains(h.names(), name) {
		return volume.Volume{}, errdefs.ErrNotFound.WithMessage("get " + name + ": no such volume")
	}
	v := volume.Volume{Name: name, Driver: "local", Scope: "local", Mountpoint: dataDir(h.root(), name)}
	labels, _ := os.ReadFile(h.labelsFile(name))
	json.Unmarshal(labels, &v.Labels)
	return v, nil
}

func (h *simHost) labelsFile(name string) string { return filepath.Join(h.root(), name+".json") }

// CreateVolume implements disk.Engine.
func (h *simHost) CreateVolume(_ context.Context, name string, spec storage.VolumeSpec) error {
	h.busy.Lock()
	defer h.busy.Unlock()
	if slices.Contains(h.names(), name) {
		return nil
	}
	if h.full.Load() {
		return syscall.ENOSPC
	}
	defer nudge(h.changed)
	labels, err := json.Marshal(spec.Labels)
	return errors.Join(err, os.WriteFile(h.labelsFile(name), labels, 0o600), os.MkdirAll(dataDir(h.root(), name), 0o755))
}

// VolumeUsers implements disk.Engine.
func (h *simHost) VolumeUsers(ctx context.Context, name, _ string) (out []storage.VolumeUser, err error) {
	all, err := h.List(ctx)
	for _, c := range all {
		if spec := h.task(c.ID).Task.Spec; spec.ContainerSpec != nil && mountOf(spec).Source == name {
			out = append(out, storage.VolumeUser{
				ID: c.ID, Name: c.ID, TaskID: c.TaskID, Running: c.State == agent.ContainerRunning, Writes: !mountOf(spec).ReadOnly,
			})
		}
	}
	return out, err
}

// RemoveVolume implements disk.Engine.
func (h *simHost) RemoveVolume(_ context.Context, name string) error {
	defer nudge(h.changed)
	h.pruneContainers(name)
	return h.removeUnused(name)
}

// pruneContainers removes the containers that have one of the volumes and do not run.
func (h *simHost) pruneContainers(names ...string) {
	h.busy.Lock()
	defer h.busy.Unlock()
	for _, name := range names {
		users, _ := h.VolumeUsers(context.Background(), name, "")
		for _, u := range users {
			if !u.Running {
				h.Remove(context.Background(), u.ID)
			}
		}
	}
}

func (h *simHost) usedLocked(name string) bool {
	users, _ := h.VolumeUsers(context.Background(), name, "")
	return len(users) > 0 || h.protected[name] > 0
}

// removeUnused is "docker volume rm". The caller signals the change.
func (h *simHost) removeUnused(name string) error {
	h.busy.Lock()
	defer h.busy.Unlock()
	v, err := h.InspectVolume(context.Background(), name)
	if err != nil {
		return err
	}
	if h.usedLocked(name) {
		return errdefs.ErrConflict.WithMessage("remove " + name + ": volume is in use")
	}
	return os.RemoveAll(filepath.Dir(v.Mountpoint))
}

// pruneVolumes is "docker volume prune --all". The caller signals the change.
func (h *simHost) pruneVolumes() (removed []string) {
	return slices.DeleteFunc(h.names(), func(name string) bool { return h.removeUnused(name) != nil })
}

func (h *simHost) protect(_ context.Context, names []string) (release func(), err error) {
	var protected map[string]int
	h.locked(func() { protected = h.protected })
	add := func(n int) {
		for _, name := range names {
			h.locked(func() { protected[name] += n })
		}
	}
	add(1)
	return sync.OnceFunc(func() { add(-1) }), nil
}

// toggleMount restarts the engine without its disk, or with it again. No container survives.
func (h *simHost) toggleMount() error {
	h.endAll()
	h.pruneContainers(h.names()...)
	h.unmounted = !h.unmounted
	defer nudge(h.changed)
	spare := filepath.Join(h.dir, "spare")
	return errors.Join(os.Rename(h.root(), spare), os.Rename(h.hidden(), h.root()), os.Rename(spare, h.hidden()))
}
