package runner

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/moby/sys/signal"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/cleanup"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Config configures a Runner. Fields without a default must be set.
type Config struct {
	// Socket is the address of the engine's API, such as unix:///var/run/docker.sock, or a
	// path.
	Socket string
	// API is the path of meshd's own socket, which tasks get instead of the engine's. If it is
	// empty, they get the engine's.
	API string
	// TaskDir is the directory for files of individual tasks. The engine must have access to
	// it.
	TaskDir string
	// MemoryDir is the directory for secrets and configs. The engine must have access to it. If
	// it is not in memory, a tmpfs is mounted there. The default is TaskDir with the suffix
	// "-memory".
	MemoryDir string
	// ImageDir is the directory for what the exchange of images with other nodes needs.
	ImageDir string
	// Cluster is optional. Without it, all images come from registries.
	Cluster Cluster
	// Driver is the driver of the engine's networks. Default "meshd".
	Driver string
	// Parallel limits how many containers are created or started at the same time. Default 8.
	Parallel int
	// Version is the version of meshd, for the description of the node.
	Version string
	// AllowPrivileged allows tasks to request devices and all capabilities.
	AllowPrivileged bool
	// Networks returns the value of label.Networks. It is optional.
	Networks func() string
	// CanEnforce returns nil if the node can enforce network policy. Without it, the node cannot.
	CanEnforce func() error
	// PreferOffline uses the engine's image for a tag without asking the registry for a newer
	// one.
	PreferOffline bool
	// BesideSwarm allows a Docker swarm to create its networks on the engine at any time. The
	// cluster's networks there leave their names and subnets to it.
	BesideSwarm bool
	// OnRunning is called when the container of a task has started or was adopted, before its health is known. It may be called
	// again for the same container. It is optional.
	OnRunning func(Running)
	Logger    *slog.Logger
}

// engineTimeout limits calls that are not canceled with their context, because nobody would
// remove an incomplete container. The engine itself waits up to 45 s for a network driver.
const engineTimeout = 2 * time.Minute

// Runner implements agent.Runner and agent.Engine.
type Runner struct {
	cfg   Config
	log   *slog.Logger
	api   atomic.Pointer[engineClient]
	hub   *hub
	slots chan struct{}
	pulls *pulls
	// fetcher gets images from other nodes.
	fetcher *images.Fetcher
	cleaner *cleanup.Cleaner
	// outages has the registries that tasks do not wait for.
	outages outages

	mu       sync.Mutex
	networks map[string]string // the engine's names, by cluster network ID
	// requested is the time of the last request for a network, by cluster network ID.
	requested map[string]time.Time
	tasks     map[string]string // task IDs, by container ID
	// helpers are the names of this process's helpers, see StartHelper.
	helpers map[string]bool
	// engineRoot is the engine's data directory, or empty until the engine has responded.
	engineRoot string
	// imageDirs hold the engine's images. They need not be below engineRoot.
	imageDirs []string
	// remapped says that the engine has userns-remap. described says that it has not restarted since both were read.
	remapped, described bool
	// shortage is the last result of checkDisk, and fullDir is the directory that has it.
	shortage, fullDir string
	// description gets a value when the result of Describe may have changed.
	description chan struct{}
	// subIDDir has the files subuid and subgid.
	subIDDir string
	creating singleflight.Group
	// pruning is held while a network is created or pruned, so that nobody relies on a network
	// that is about to be removed.
	pruning sync.Mutex
	// writing is held while the secrets and configs of a task are written.
	writing sync.Mutex
	// attachments gets a value when the result of Attached may have changed.
	attachments chan struct{}
	// volumes gets a value when the result of Volumes may have changed.
	volumes     chan struct{}
	portWarning rate.Sometimes
}

var (
	_ agent.Runner = (*Runner)(nil)
	_ agent.Engine = (*Runner)(nil)
)

// New returns a runner. The engine does not have to be available yet.
func New(cfg Config) (*Runner, error) {
	if cfg.Driver == "" {
		cfg.Driver = "meshd"
	}
	if cfg.Parallel <= 0 {
		cfg.Parallel = 8
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.MemoryDir == "" {
		cfg.MemoryDir = cfg.TaskDir + "-memory"
	}
	if !strings.Contains(cfg.Socket, "://") {
		cfg.Socket = "unix://" + cfg.Socket
	}
	api, err := connect(cfg.Socket)
	if err != nil {
		return nil, err
	}
	r := &Runner{
		cfg: cfg, log: cfg.Logger, hub: newHub(), pulls: newPulls(), subIDDir: "/etc",
		slots: make(chan struct{}, cfg.Parallel), networks: map[string]string{}, requested: map[string]time.Time{}, tasks: map[string]string{}, helpers: map[string]bool{},
		description: make(chan struct{}, 1),
		attachments: make(chan struct{}, 1), volumes: make(chan struct{}, 1), portWarning: rate.Sometimes{Interval: 10 * time.Minute},
	}
	r.fetcher = r.newFetcher()
	r.cleaner = r.newCleaner()
	r.api.Store(&engineClient{Client: api})
	return r, nil
}

// Run implements agent.Engine. It follows the engine's events, and can be called again after it
// has returned.
func (r *Runner) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return r.followEvents(ctx) })
	g.Go(func() error { return r.followChanges(ctx) })
	g.Go(func() error { return r.followMachine(ctx) })
	g.Go(func() error {
		if err := r.RemoveHelpers(ctx); err != nil {
			r.log.Debug("cannot remove helpers of an earlier process", "error", err)
		}
		return nil
	})
	return g.Wait()
}

// Close stops probing registries, and closes idle connections to the engine.
func (r *Runner) Close() error {
	r.outages.close()
	return r.engine().Close()
}

// Wait implements agent.Runner.
func (r *Runner) Wait(ctx context.Context, id string) (agent.Exit, error) {
	w := r.hub.watch(id, true)
	for {
		ev, err := w.next(ctx)
		if err != nil {
			return agent.Exit{}, err
		}
		if ev == eventUnhealthy {
			state, _ := r.containerState(ctx, id) // without it, the output is unknown
			return agent.Exit{}, unhealthy(state)
		}
		if ev == eventHealthy {
			continue
		}
		config, state, err := r.inspectContainer(ctx, id)
		if err == nil && !state.Running || errdefs.IsNotFound(err) {
			r.taskEnded(r.taskOf(id))
		}
		switch {
		case ev == eventDied && (err != nil || state.Running):
			return agent.Exit{Code: w.exitCode()}, nil // the engine has no further details
		case errdefs.IsUnavailable(err):
			// When the engine is available again, the watch gets eventInspect.
		case errdefs.IsNotFound(err):
			return agent.Exit{Code: exitUnknown, Cause: err.Error()}, nil
		case err != nil:
			w.set(func(w *watch) { w.inspect = true }) // for the next call
			return agent.Exit{}, err
		case !state.Running:
			return exitOf(state), nil
		case healthOf(config, state) == healthUnknown:
			w.inspectLater()
		case healthOf(config, state) == container.Unhealthy:
			if w.reportUnhealthy() {
				return agent.Exit{}, unhealthy(state)
			}
		}
	}
}

// exitUnknown is the exit code for a container that was removed before its exit code was known.
// The engine uses the same value for containers that it finds dead.
const exitUnknown = 255

// Stop implements agent.Runner.
func (r *Runner) Stop(ctx context.Context, id string) error {
	if _, state, err := r.inspectContainer(ctx, id); err == nil && state.Running {
		awaitAccepted(ctx, "/proc", state.Pid)
	}
	// The signal and the grace period are part of the container's config, see spec.go.
	_, err := r.engine().ContainerStop(ctx, id, client.ContainerStopOptions{})
	// If the container has never run, there is no event for its end.
	r.hub.watch(id, true).set(func(w *watch) { w.inspect = true })
	if err == nil || errdefs.IsNotFound(err) {
		r.taskEnded(r.taskOf(id))
		return nil
	}
	return convertError(err)
}

// StopSignal implements agent.Runner.
func (r *Runner) StopSignal(ctx context.Context, id string) (syscall.Signal, error) {
	config, _, err := r.inspectContainer(ctx, id)
	if err != nil {
		return 0, err
	}
	if config == nil || config.StopSignal == "" {
		return syscall.SIGTERM, nil
	}
	return signal.ParseSignal(config.StopSignal)
}

// Kill kills a container.
func (r *Runner) Kill(ctx context.Context, id string) error {
	_, err := r.engine().ContainerKill(ctx, id, client.ContainerKillOptions{Signal: "KILL"})
	if errdefs.IsNotFound(err) || errdefs.IsConflict(err) { // conflict: not running
		return nil
	}
	return convertError(err)
}

// Remove implements agent.Runner.
func (r *Runner) Remove(ctx context.Context, id string) error {
	err := r.removeContainer(ctx, id, true)
	if err != nil && !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) { // conflict: being removed
		return convertError(err)
	}
	r.hub.forget(id)
	err = r.removeFiles(r.taskOf(id))
	r.mu.Lock()
	delete(r.tasks, id)
	r.mu.Unlock()
	return err
}

// taskOf returns the task ID of a container, even if the engine has already removed the
// container.
func (r *Runner) taskOf(container string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tasks[container]
}

func (r *Runner) setTask(container, task string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tasks[container] = task
}

// List implements agent.Runner.
func (r *Runner) List(ctx context.Context) ([]agent.Container, error) {
	list, err := r.engine().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: ownContainers()})
	if err != nil {
		return nil, convertError(err)
	}
	own, err := r.tasksOf(ctx, list.Items)
	if err != nil {
		return nil, err
	}
	out := make([]agent.Container, 0, len(own))
	tasks := make(map[string]bool, len(own))
	for _, c := range own {
		tasks[c.Labels[labelTaskID]] = true
		r.setTask(c.ID, c.Labels[labelTaskID])
		if c.State != container.StateExited { // a task runs only once
			c.State = r.confirmState(ctx, c.ID, c.State)
		}
		out = append(out, agent.Container{ID: c.ID, TaskID: c.Labels[labelTaskID], State: stateOf(c.State)})
	}
	r.removeStaleFiles(tasks)
	return out, nil
}

// RemoveAll removes the containers of all tasks, disconnects other containers from the
// cluster's networks and removes these networks, because the node leaves its cluster.
func (r *Runner) RemoveAll(ctx context.Context) error {
	list, err := r.List(ctx)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(r.cfg.Parallel)
	for _, c := range list {
		g.Go(func() error { return r.Remove(ctx, c.ID) })
	}
	err = errors.Join(g.Wait(), r.detachAll(ctx))
	r.mu.Lock()
	clear(r.requested)
	r.mu.Unlock()
	pruned := r.PruneNetworks(ctx, nil)
	if errdefs.IsUnavailable(pruned) { // other containers still use them
		pruned = nil
	}
	return errors.Join(err, pruned)
}

// ownContainers selects the task containers of meshd. If the engine is in a Docker swarm of its
// own, it has other containers with the same labels of Swarm.
func ownContainers() client.Filters {
	return client.Filters{}.Add("label", netopt.Task)
}

func (r *Runner) containerState(ctx context.Context, id string) (*container.State, error) {
	_, state, err := r.inspectContainer(ctx, id)
	return state, err
}

func (r *Runner) inspectContainer(ctx context.Context, id string) (*container.Config, *container.State, error) {
	c, err := r.engine().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, nil, convertError(err)
	}
	if c.Container.State == nil {
		return nil, nil, errors.New("the engine returned no state for container " + id)
	}
	r.noteRunning(c.Container)
	return c.Container.Config, c.Container.State, nil
}

// acquireSlot limits the load on the engine. Call release when done.
func (r *Runner) acquireSlot(ctx context.Context) (func(), error) {
	select {
	case r.slots <- struct{}{}:
		return func() { <-r.slots }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func stateOf(s container.ContainerState) agent.ContainerState {
	switch s {
	case container.StateCreated:
		return agent.ContainerCreated
	case container.StateRunning, container.StatePaused, container.StateRestarting:
		return agent.ContainerRunning
	case container.StateExited, container.StateDead, container.StateRemoving:
		return agent.ContainerExited
	}
	return agent.ContainerExited
}

func exitOf(s *container.State) agent.Exit {
	e := agent.Exit{Code: s.ExitCode, Cause: s.Error}
	if e.Cause == "" && s.OOMKilled {
		e.Cause = agent.OutOfMemory
	}
	return e
}
