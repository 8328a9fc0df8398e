package meshd

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/meshd/api/readonly"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/orchestrator/agent/runner"
	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/volumes/archive"
	"github.com/meshd/meshd/orchestrator/volumes/backups/pause"
	"github.com/meshd/meshd/orchestrator/volumes/backups/restic"
	"github.com/meshd/meshd/orchestrator/volumes/backups/snapshots"
	"github.com/meshd/meshd/orchestrator/volumes/disk"
)

type taskConfig struct {
	Config
	network *dataPlane
	cluster clusterLink
	server  *apiServer // opens later
}

// taskRuntime runs containers on the engine, and has their images and volumes.
type taskRuntime struct {
	log         *slog.Logger
	runner      *runner.Runtime
	credentials *credentials.Helpers
	images      *images.Server
	disk        *disk.Node
	archives    archive.Streams
	pauser      *pause.Pauser
	usage       *recorder.Recorder
	// viewers and readers are the sockets through which tasks read the API: those with label.API, and those with a read-only mount.
	viewers, readers *sockets.Viewers
	refusedWrites    readonly.Refusals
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
	t.viewers = &sockets.Viewers{Dir: cfg.viewersDir(), Serve: cfg.server.serveViewers, Logger: cfg.Logger}
	t.readers = &sockets.Viewers{
		Dir: cfg.readersDir(), Logger: cfg.Logger,
		Serve: func(ctx context.Context, l net.Listener, service string) error {
			return cfg.server.server.ServeReaders(ctx, l, func(request string) { t.refusedWrites.Add(service, request) })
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
	t.images = images.NewServer(t.runner.Puller.Images(), cfg.cluster.permit)
	t.openVolumes(cfg)
	return nil
}

// openVolumes lets the node move, back up, restore, export and import volumes.
func (t *taskRuntime) openVolumes(cfg taskConfig) {
	t.disk = disk.New(disk.Config{
		Engine: t.runner.Store, Journal: cfg.volumesFile(), Peers: cfg.cluster, Protect: t.protectVolumes, Logger: cfg.Logger,
	})
	t.runner.Projects.Deployed, t.runner.Projects.WasEmpty = cfg.cluster.isDeployed, t.disk.WasEmpty
	t.pauser = pause.New(cfg.Engine, filepath.Join(cfg.RunDir, "paused"))
	n := snapshots.Node{
		Disk: t.disk, Restic: restic.Program{Dir: node.Dir(cfg.StateDir).Restic()}, Cluster: cfg.cluster,
		Exec: t.runner.Engine.BeforeBackup, Pause: t.pauser.While, Logger: cfg.Logger,
	}
	snapshots.Register(n)
	archive.Register(t.disk, cfg.cluster, n.Copy)
}

func (t *taskRuntime) start(ctx context.Context, l *loops) {
	l.onStop(t.disk.Start(ctx))
	l.Go(func() error { return t.usage.Run(ctx) })
	l.Go(func() error { return t.runner.Puller.CleanImages(ctx) })
	l.Go(func() error { return t.runner.Kept.Run(ctx) })
	l.Go(func() error { t.resumePaused(ctx); return nil })
}

// close leaves the containers running.
func (t *taskRuntime) close() {
	if t.runner == nil {
		return
	}
	t.runner.Kept.Close()
	t.viewers.Wait()
	t.readers.Wait()
	t.images.Close()
}

// resumePaused resumes the containers that an earlier daemon has left paused.
func (t *taskRuntime) resumePaused(ctx context.Context) {
	if err := t.pauser.Recover(ctx); err != nil && ctx.Err() == nil {
		t.log.Error("cannot resume containers after a backup", "error", err)
	}
}

// peerHandler serves images and the data of volumes to other nodes.
func (t *taskRuntime) peerHandler() http.Handler {
	peers := http.NewServeMux()
	peers.Handle("/", t.images)
	peers.HandleFunc("GET "+disk.PeerPath, t.disk.ServePeer)
	peers.Handle(archive.StreamsPath, &t.archives)
	return peers
}
