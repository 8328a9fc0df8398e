package meshd

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/orchestrator/agent/runner"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/store"
)

type taskConfig struct {
	Config
	cluster *node.Current
	in      *entrances
	network *dataPlane
}

// taskRuntime runs containers on the engine, and has their images and volumes.
type taskRuntime struct {
	log         *slog.Logger
	runner      *runner.Runtime
	credentials *credentials.Helpers
	usage       *recorder.Recorder
	// viewers and readers are the sockets through which tasks read the API: those with label.API, and those with a read-only mount.
	viewers, readers *sockets.Viewers
	refusedWrites    guard.RefusedWrites
}

func (t *taskRuntime) open(ctx context.Context, cfg taskConfig) (err error) {
	t.log = cfg.Logger
	t.credentials, err = credentials.New(cfg.CredentialHelpers)
	if err != nil {
		return err
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	t.usage = recorder.New("/proc", cfg.Logger)
	t.viewers = &sockets.Viewers{
		Dir: cfg.viewersDir(), Logger: cfg.Logger,
		Serve: func(ctx context.Context, l net.Listener, stack string) error {
			return cfg.in.serve(api.ForViewers(ctx, stack), l)
		},
	}
	t.readers = &sockets.Viewers{
		Dir: cfg.readersDir(), Logger: cfg.Logger,
		Serve: func(ctx context.Context, l net.Listener, service string) error {
			return cfg.in.serve(api.ForReaders(ctx, func(request string) { t.refusedWrites.Add(service, request) }), l)
		},
	}
	t.runner, err = runner.New(runner.Config{
		Socket: cfg.Engine, API: cfg.Socket, Cluster: cfg.cluster, Holder: []string{program, HoldCommand},
		TaskDir: cfg.taskFilesDir(), MemoryDir: cfg.tasksDir(), ImageDir: cfg.imagesDir(), LogDir: cfg.logsDir(),
		CanEnforce: cfg.network.Policy.Supported, CanHold: cfg.network.canHold, OnRunning: t.usage.Track,
		ViewerAPI:       func(stack string) (string, error) { return t.viewers.Open(ctx, stack) },
		ReaderAPI:       func(service string) (string, error) { return t.readers.Open(ctx, service) },
		AllowPrivileged: cfg.AllowPrivileged, HelpedRegistries: t.credentials.Registries(), Networks: machine.Networks,
		PreferOffline: cfg.PreferOffline, BesideSwarm: cfg.BesideSwarm, Version: cfg.Version, Logger: cfg.Logger,
	})
	if err != nil {
		return fmt.Errorf("open the engine's client: %w", err)
	}
	return nil
}

func (t *taskRuntime) start(ctx context.Context, l *loops) {
	l.Go(func() error { return t.usage.Run(ctx) })
	l.Go(func() error { return t.runner.Puller.CleanImages(ctx) })
	l.Go(func() error { return t.runner.Kept.Run(ctx) })
}

// close leaves the containers running.
func (t *taskRuntime) close() {
	if t.runner == nil {
		return
	}
	t.runner.Kept.Close()
	t.viewers.Wait()
	t.readers.Wait()
}

// EngineDirs implements observe.Tasks and conditions.Tasks.
func (t *taskRuntime) EngineDirs() []string { return t.runner.EngineDirs() }

// Usage implements observe.Tasks.
func (t *taskRuntime) Usage() []recorder.Counters { return t.usage.Counters() }

// Ping implements conditions.Tasks.
func (t *taskRuntime) Ping(ctx context.Context) error { return t.runner.Engine.Ping(ctx) }

// Largest implements conditions.Tasks.
func (t *taskRuntime) Largest(ctx context.Context, dir string) store.Condition {
	return t.runner.Largest(ctx, dir)
}

// Shortages implements conditions.Tasks.
func (t *taskRuntime) Shortages() map[string]recorder.Shortages { return t.usage.Shortages() }

// RefusedWrites implements conditions.Tasks.
func (t *taskRuntime) RefusedWrites() map[string]string { return t.refusedWrites.Recent() }
