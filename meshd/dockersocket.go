package meshd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/coreos/go-systemd/v22/activation"
	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/connqueue"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// DockerSocketCommand is the first argument by which the program serves Docker's usual socket; see ServeDockerSocket.
const DockerSocketCommand = "docker-socket"

const (
	// daemonRestart is how long clients wait for a daemon that is starting.
	daemonRestart = 5 * time.Second
	// dockerSocketIdle is how long the process waits for another client. systemd starts it again for the next one.
	dockerSocketIdle = 5 * time.Minute
)

// DockerSocket serves /var/run/docker.sock, so that programs use meshd without any setting. It hands each connection to the daemon. If
// the daemon does not run, it answers itself: the engine's commands go on working, and those of the swarm say what is wrong.
type DockerSocket struct {
	// Engine is the path of the engine's own socket.
	Engine string
	// RunDir is that of the daemon.
	RunDir string
	// Restart and Idle are daemonRestart and dockerSocketIdle except in tests.
	Restart, Idle time.Duration
	Logger        *slog.Logger

	lost atomic.Int64 // when the daemon was found missing, in Unix nanoseconds, or zero while it serves
}

// ServeDockerSocket runs a DockerSocket on the socket that systemd passes (meshd-docker.socket).
func ServeDockerSocket(args []string) error {
	d := DockerSocket{Restart: daemonRestart, Idle: dockerSocketIdle, Logger: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	flags := flag.NewFlagSet(DockerSocketCommand, flag.ContinueOnError)
	flags.StringVar(&d.Engine, "engine", "", "`address` of the local Docker Engine")
	flags.StringVar(&d.RunDir, "run-dir", DefaultRunDir, "`directory` that meshd has for what it runs with")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if d.Engine = strings.TrimPrefix(d.Engine, "unix://"); d.Engine == "" {
		return errors.New("--engine is missing")
	}
	passed, err := activation.Listeners()
	if err != nil {
		return err
	}
	if len(passed) != 1 {
		return fmt.Errorf("%d sockets from systemd instead of one: start meshd-docker.socket, which starts this program", len(passed))
	}
	l, ok := passed[0].(*net.UnixListener)
	if !ok {
		return fmt.Errorf("%s is no unix socket", passed[0].Addr())
	}
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	defer stop()
	return d.Serve(ctx, l)
}

// Serve answers clients until ctx ends, or until there has been none for d.Idle. It closes l.
func (d *DockerSocket) Serve(ctx context.Context, l *net.UnixListener) error {
	d.lost.Store(time.Now().UnixNano()) // it may be about to start
	alone := &connListener{Queue: connqueue.New()}
	node := noDaemon{fixedNode{errNoDaemon}}
	server := api.New(api.Config{Node: node, Features: Machine{}.Features(), Custodian: node, Engine: d.Engine, Logger: d.Logger})
	srv := server.HTTPServer(ctx)
	srv.SetKeepAlivesEnabled(false) // the daemon should get the client's next request
	go func() { _ = srv.Serve(alone) }()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	defer l.Close()

	var clients sync.WaitGroup
	defer clients.Wait()
	defer srv.Close()
	for {
		if err := l.SetDeadline(time.Now().Add(d.Idle)); err != nil {
			return err
		}
		client, err := l.AcceptUnix()
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			if alone.open.Load() == 0 {
				return nil
			}
			continue
		case err != nil:
			return err
		}
		clients.Go(func() {
			if d.handOff(ctx, client) {
				client.Close()
				return
			}
			alone.add(client)
		})
	}
}

// handOff gives a connection to the daemon, for which it waits if the daemon may be restarting.
func (d *DockerSocket) handOff(ctx context.Context, client *net.UnixConn) bool {
	const retry = 50 * time.Millisecond
	for {
		err := sockets.Hand(client, handoffSocket(d.RunDir))
		if err == nil {
			d.lost.Store(0)
			return true
		}
		now := time.Now()
		if d.lost.CompareAndSwap(0, now.UnixNano()) {
			d.Logger.Warn("meshd does not respond, the engine's commands work without it", "error", err)
		}
		if now.Sub(time.Unix(0, d.lost.Load())) > d.Restart {
			return false
		}
		if !tick.Sleep(ctx, retry) {
			return false
		}
	}
}

func handoffSocket(runDir string) string { return filepath.Join(runDir, "handoff.sock") }

// connListener counts the open connections of a queue.
type connListener struct {
	*connqueue.Queue
	open atomic.Int64
}

func (p *connListener) add(c *net.UnixConn) {
	p.open.Add(1)
	counted := &countedConn{UnixConn: c, close: sync.OnceFunc(func() { p.open.Add(-1) })}
	if !p.Put(counted) {
		counted.Close()
	}
}

// countedConn calls close when the connection ends.
type countedConn struct {
	*net.UnixConn
	close func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.close()
	return c.UnixConn.Close()
}

// noDaemon is what the API shows of the swarm while no daemon runs.
type noDaemon struct{ fixedNode }

var errNoDaemon = rpc.Errorf(errdefs.ErrUnavailable, "meshd does not run on this machine: start it with systemctl start meshd; its log: journalctl -u meshd")

// Status implements api.Node.
func (n noDaemon) Status() api.Status {
	return api.Status{State: swarm.LocalNodeStateError, Error: n.err.Error()}
}

// ProtectedVolumes implements engine.Custodian. Its error prevents prunes.
func (n noDaemon) ProtectedVolumes(context.Context, bool) ([]string, error) { return nil, n.err }

// GiveUpVolume implements engine.Custodian.
func (noDaemon) GiveUpVolume(_ context.Context, _ string, remove func() bool) bool {
	remove()
	return false
}

// DirectoryUser implements engine.Custodian.
func (noDaemon) DirectoryUser(context.Context, string) string { return "" }
