// Package runner runs tasks as containers of the node's Docker Engine.
//
// Each task becomes one container. This package creates, starts, watches and stops it. Runtime connects the packages that do the rest:
//
//   - engine: the connection to the engine, and the classification of its errors
//   - containerspec: the options of a task's container
//   - pull: images
//   - networks: the engine's networks, and other containers on them
//   - taskfiles: secrets and configs
//   - storage: volumes
//   - nodeinfo: the node's description, its disks and its user IDs
//   - netns: the sockets in a container
//   - helper: containers that are not tasks
//
// The state of containers comes from one event stream (events.go), without polling. A caller that waits for a container
// opens a watch on it. After an interruption of the stream, all watches inspect their containers, so that no change is
// lost when the engine restarts. watch.mu may be taken while hub.mu is held.
package runner

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/agent/runner/networks"
	"github.com/meshd/meshd/orchestrator/agent/runner/nodeinfo"
	"github.com/meshd/meshd/orchestrator/agent/runner/pull"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/agent/runner/taskfiles"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/logs/kept"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	volumeskept "github.com/meshd/meshd/orchestrator/volumes/kept"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Config configures a Runtime. Fields without a default must be set.
type Config struct {
	// Socket is the address of the engine's API, such as unix:///var/run/docker.sock, or a
	// path.
	Socket string
	// API is the path of meshd's own socket, which tasks get instead of the engine's. If it is
	// empty, they get the engine's.
	API string
	// ViewerAPI returns the path of the socket for a stack's tasks with label.API.
	ViewerAPI func(stack string) (string, error)
	// ReaderAPI returns the path of the socket for a service's tasks that mount the engine's read-only.
	ReaderAPI func(service string) (string, error)
	// TaskDir is the directory for files of individual tasks. The engine must have access to
	// it.
	TaskDir string
	// MemoryDir is the directory for secrets and configs. The engine must have access to it. If
	// it is not in memory, a tmpfs is mounted there. The default is TaskDir with the suffix
	// "-memory".
	MemoryDir string
	// ImageDir is the directory for what the exchange of images with other nodes needs.
	ImageDir string
	// LogDir is the directory for the logs of ended tasks. If it is empty, none are kept.
	LogDir string
	// Cluster is optional. Without it, all images come from registries.
	Cluster pull.Cluster
	// Driver is the driver of the engine's networks. Default "meshd".
	Driver string
	// SubIDDir has the files subuid and subgid. Default /etc.
	SubIDDir string
	// Version is the version of meshd, for the description of the node.
	Version string
	// AllowPrivileged allows tasks to request devices and all capabilities.
	AllowPrivileged bool
	// HelpedRegistries are those for which this node has a credential helper.
	HelpedRegistries []string
	// Networks returns the value of label.Networks. It is optional.
	Networks func() string
	// CanEnforce returns nil if the node can enforce network policy. Without it, the node cannot.
	CanEnforce func() error
	// CanHold says that connections on this node can wait for a sleeping service.
	CanHold bool
	// PreferOffline uses the engine's image for a tag without asking the registry for a newer
	// one.
	PreferOffline bool
	// BesideSwarm allows a Docker swarm to create its networks on the engine at any time. The
	// cluster's networks there leave their names and subnets to it.
	BesideSwarm bool
	// Holder is the command of helper.Keeper. It is optional.
	Holder []string
	// OnRunning is called when the container of a task has started or was adopted, before its health is known. It may be called
	// again for the same container. It is optional.
	OnRunning func(tasklife.Container)
	Logger    *slog.Logger
}

// parallel limits how many containers are created, started or removed at the same time.
const parallel = 8

// Runtime connects the parts. The embedded ones together implement agent.Runner and agent.Engine.
type Runtime struct {
	*Runner
	*nodeinfo.Describer
	*networks.Manager
	*storage.Store
	Engine  *engine.Client
	Puller  *pull.Puller
	Helpers *helper.Launcher
	// Pruned gets a value when a container with label.Reserved, or the volume of a directory, may have been removed.
	Pruned engine.Signal

	// These get a value when the result of Describe, Attached or Volumes may have changed.
	description, attachments, volumes engine.Signal
}

// engineAddress returns the address for a value of Config.Socket.
func engineAddress(socket string) string {
	if strings.Contains(socket, "://") {
		return socket
	}
	return "unix://" + socket
}

// New returns a Runtime. The engine does not have to be available yet.
func New(cfg Config) (*Runtime, error) {
	log, driver := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), cmp.Or(cfg.Driver, "meshd")
	cfg.Socket = engineAddress(cfg.Socket)
	r := &Runtime{description: make(engine.Signal, 1), attachments: make(engine.Signal, 1), volumes: make(engine.Signal, 1)}
	e, err := engine.New(cfg.Socket, func() { r.Describer.Invalidate(); r.Puller.Images().Reset(); r.logDefaults.known.Store(false) }, log)
	if err != nil {
		return nil, err
	}
	info := nodeinfo.New(e, nodeinfo.Config{
		Version: cfg.Version, Driver: driver, SubIDDir: cmp.Or(cfg.SubIDDir, "/etc"), CanHold: cfg.CanHold,
		AllowPrivileged: cfg.AllowPrivileged, HelpedRegistries: cfg.HelpedRegistries, Networks: cfg.Networks, CanEnforce: cfg.CanEnforce,
	}, r.description, log)
	r.Engine, r.Describer = e, info
	r.Puller = pull.New(e, info, pull.Config{ImageDir: cfg.ImageDir, Cluster: cfg.Cluster, PreferOffline: cfg.PreferOffline}, log)
	r.Manager = networks.New(e, info, networks.Config{Driver: driver, BesideSwarm: cfg.BesideSwarm}, r.attachments, log)
	r.Helpers = &helper.Launcher{Engine: e, Networks: r.Manager}
	r.Runner = &Runner{hub: &hub{watches: map[string]*watch{}}, tasks: map[string]string{}}
	memoryDir := cmp.Or(cfg.MemoryDir, cfg.TaskDir+"-memory")
	r.Store = &storage.Store{
		Engine: e, Info: info, AdoptionDir: cfg.TaskDir + "-adopted", SparedDir: cfg.TaskDir + "-spared", MemoryDir: memoryDir,
		TaskOf: r.taskOf, Changed: r.volumes, Log: log,
	}
	r.keeper = &helper.Keeper{Launcher: r.Helpers, Command: cfg.Holder, Log: log}
	r.Store.Keeper, r.ProcessDir = r.keeper, cmp.Or(cfg.MemoryDir, cfg.TaskDir)+"-processes"
	r.Pruned = make(engine.Signal, 1)
	r.Kept = kept.New(cfg.LogDir, logEngine{r.Runner}, log)
	r.BeforeRemove = func(ctx context.Context, id string, labels map[string]string) {
		r.Kept.Keep(keptContainer(id, labels))(ctx)
	}
	r.parts = parts{
		log: log,
		cfg: cfg, engine: e, puller: r.Puller, networks: r.Manager, storage: r.Store, slots: semaphore.NewWeighted(parallel),
		files: &taskfiles.Store{TaskDir: cfg.TaskDir, MemoryDir: memoryDir, Engine: e, Info: info, Log: log},
	}
	return r, nil
}

// Run implements agent.Engine. It follows the engine's events, and can be called again after it
// has returned.
func (r *Runtime) Run(ctx context.Context) error {
	defer r.keeper.Leave()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return r.followEvents(ctx) })
	g.Go(func() error { return r.followChanges(ctx) })
	g.Go(func() error { return r.FollowMachine(ctx) })
	g.Go(func() error {
		if err := r.replaceHelpers(ctx); err != nil {
			r.log.Debug("cannot remove helpers of an earlier process", "error", err)
		}
		return nil
	})
	return g.Wait()
}

// Close stops probing registries, and closes idle connections to the engine.
func (r *Runtime) Close() error {
	r.Puller.Close()
	return r.engine.API().Close()
}

// RemoveAll removes the containers and logs of all tasks, disconnects other containers from the
// cluster's networks and removes these networks, because the node leaves its cluster. It calls last
// at the end, unless the engine does not respond.
func (r *Runtime) RemoveAll(ctx context.Context, last func(context.Context) error) error {
	return r.Kept.Erase(func() error { return r.removeAll(ctx, last) })
}

func (r *Runtime) removeAll(ctx context.Context, last func(context.Context) error) error {
	list, err := r.List(ctx)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(parallel)
	for _, c := range list {
		g.Go(func() error { return r.Remove(ctx, c.ID) })
	}
	return errors.Join(g.Wait(), r.networks.RemoveNetworks(ctx), last(ctx))
}

// followChanges signals when the result of Attached, Volumes or Describe may have changed.
func (r *Runtime) followChanges(ctx context.Context) error {
	for ctx.Err() == nil {
		stream := r.engine.API().Events(ctx, client.EventsListOptions{
			Since: strconv.FormatInt(time.Now().Add(-time.Second).Unix(), 10),
			Filters: client.Filters{}.Add("type", string(events.ContainerEventType), string(events.NetworkEventType), string(events.VolumeEventType)).
				Add("type", string(events.PluginEventType)).Add("event", string(events.ActionEnable), string(events.ActionDisable), string(events.ActionRemove)).
				Add("event", string(events.ActionCreate), string(events.ActionStart), string(events.ActionDie), string(events.ActionDestroy), string(events.ActionRename),
					string(events.ActionConnect), string(events.ActionDisconnect)),
		})
		r.attachments.Notify()
		r.volumes.Notify()
		r.description.Notify()
		r.Pruned.Notify()
		for open := true; open; {
			select {
			case m := <-stream.Messages:
				switch {
				case m.Action == events.ActionDestroy && m.Actor.Attributes[label.Reserved] != "":
					r.Pruned.Notify()
				case m.Type == events.PluginEventType:
					r.description.Notify()
				case m.Type == events.VolumeEventType:
					if !volumes.Anonymous(m.Actor.ID) {
						r.volumes.Notify()
					}
					if m.Action == events.ActionDestroy && strings.Contains(m.Actor.ID, volumeskept.DirectoryPrefix) {
						r.Pruned.Notify()
					}
				case m.Action != events.ActionCreate && !r.isTaskEvent(m):
					r.attachments.Notify()
				}
			case <-stream.Err: //nolint:errcheck // the stream is reopened in any case
				open = false
			}
		}
		tick.Sleep(ctx, time.Second)
	}
	return ctx.Err()
}

// isTaskEvent reports whether an event is about the container of a task. An event of a network
// has the container's ID, but not its labels.
func (r *Runtime) isTaskEvent(m events.Message) bool {
	if m.Type == events.NetworkEventType {
		return r.taskOf(m.Actor.Attributes["container"]) != ""
	}
	return m.Actor.Attributes[netopt.Task] != ""
}
