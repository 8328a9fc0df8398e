package standby

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/fdpass"
	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/internal/tick"
)

// Names is what a standby answers from.
type Names struct {
	dns.State
	// Limited lists the clients whose policy limits names. They get no outside ones, since only the daemon can open the way to the
	// addresses.
	Limited []netip.Addr `json:",omitempty"`
}

// file is the content of the file.
type file struct {
	Names
	// Writer identifies the daemon.
	Writer string
	// DriverDir is that of the engine's network driver.
	DriverDir string
}

const (
	// After a write, the Supervisor rests for restFactor times as long, since the names of a large cluster take a while.
	restFactor = 20
	retryPause = time.Second
)

// Config configures a Supervisor.
type Config struct {
	// Path is that of the file. It must not survive a reboot.
	Path, DriverDir string
	// Server answers on the standby's sockets while the daemon runs.
	Server *dns.Server
	Logger *slog.Logger
}

// Supervisor is the daemon's side.
//
//	GOROUTINE        OWNS                   ENDS WITH
//	Run              the file, the process  its ctx
//	one per address  its sockets            Run, or a change of the address
//	one per process  waiting for it         the process, or the daemon
type Supervisor struct {
	cfg    Config
	writer string
	wake   chan struct{}

	mu   sync.Mutex
	next Names

	written *Names
	waiting *process
}

// process is a standby that waits.
type process struct {
	listen []netip.AddrPort
	cmd    *exec.Cmd
	// pipe is its standard input.
	pipe  *os.File
	ended chan struct{}
	// stop closes the daemon's copies of the sockets.
	stop    context.CancelFunc
	serving sync.WaitGroup
}

// New returns a Supervisor that begins with some names.
func New(cfg Config, first Names) *Supervisor {
	return &Supervisor{cfg: cfg, writer: rand.Text(), wake: make(chan struct{}, 1), next: first}
}

// Set replaces the names. They must not be modified afterwards.
func (k *Supervisor) Set(n Names) {
	k.mu.Lock()
	k.next = n
	k.mu.Unlock()
	tick.Wake(k.wake)
}

// Run keeps the file current and a standby waiting. When ctx ends, the standby takes over.
func (k *Supervisor) Run(ctx context.Context) {
	defer func() { k.waiting.release() }()
	for failing := false; ; {
		began, last := time.Now(), ctx.Err() != nil
		err := k.update(context.WithoutCancel(ctx))
		if err != nil && !failing {
			k.cfg.Logger.Warn("names will not resolve while meshd is stopped", "error", err)
		}
		switch failing = err != nil; {
		case last:
			return
		case failing:
			tick.Sleep(ctx, retryPause)
		default:
			tick.Sleep(ctx, restFactor*time.Since(began))
			k.awaitChange(ctx)
		}
	}
}

func (k *Supervisor) awaitChange(ctx context.Context) {
	var ended <-chan struct{}
	if k.waiting != nil {
		ended = k.waiting.ended
	}
	select {
	case <-ctx.Done():
	case <-k.wake:
	case <-ended:
		tick.Sleep(ctx, retryPause)
	}
}

// update starts the standby first, because a new file ends that of the previous daemon.
func (k *Supervisor) update(ctx context.Context) error {
	k.mu.Lock()
	names := k.next
	k.mu.Unlock()
	var err error
	if !k.waiting.waitsAt(names.Listen) {
		former := k.waiting
		k.waiting, err = k.start(ctx, names.Listen)
		former.kill()
	}
	return errors.Join(err, k.write(names))
}

func (k *Supervisor) write(names Names) error {
	if k.written != nil && reflect.DeepEqual(names, *k.written) {
		return nil
	}
	k.written = nil
	data, err := json.Marshal(file{names, k.writer, k.cfg.DriverDir})
	if err == nil {
		err = durable.ReplaceUnsynced(k.cfg.Path, data)
	}
	if err != nil {
		_ = os.Remove(k.cfg.Path) // a task could get the names of the one that had its address before
		return fmt.Errorf("save names: %w", err)
	}
	k.written = &names
	return nil
}

// start returns nil if there is no address.
func (k *Supervisor) start(ctx context.Context, listen []netip.AddrPort) (_ *process, err error) {
	if len(listen) == 0 {
		return nil, nil //nolint:nilnil // a node outside of a cluster needs none
	}
	cmd, err := proc.Standby(processName, Command, k.cfg.Path, k.writer, fmt.Sprint(len(listen)))
	if err != nil {
		return nil, err
	}
	p := &process{listen: listen, cmd: cmd, ended: make(chan struct{})}
	ctx, p.stop = context.WithCancel(ctx)
	defer func() {
		for _, f := range p.cmd.ExtraFiles {
			f.Close()
		}
		if err != nil {
			p.release()
		}
	}()
	for _, addr := range listen {
		if err := k.share(ctx, p, addr); err != nil {
			return nil, err
		}
	}
	input, pipe, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer input.Close()
	p.cmd.Stdin, p.pipe = input, pipe
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the standby resolver: %w", err)
	}
	go func() {
		defer close(p.ended)
		_ = p.cmd.Wait() // another one is started in any case
	}()
	return p, nil
}

// share opens and serves the sockets for an address, and adds copies for the process.
func (k *Supervisor) share(ctx context.Context, p *process, addr netip.AddrPort) error {
	udp, tcp, err := dns.Listen(ctx, addr)
	if err != nil {
		return err
	}
	p.serving.Go(func() {
		if err := k.cfg.Server.Serve(ctx, udp, tcp); err != nil {
			k.cfg.Logger.Error("cannot serve DNS", "address", addr, "error", err)
		}
	})
	for _, socket := range []syscall.Conn{udp, tcp} {
		f, err := fdpass.Copy(socket)
		if err != nil {
			return err
		}
		p.cmd.ExtraFiles = append(p.cmd.ExtraFiles, f)
	}
	return nil
}

// waitsAt reports whether the process is the right one for some addresses. p may be nil, also in the following methods.
func (p *process) waitsAt(listen []netip.AddrPort) bool {
	if p == nil {
		return len(listen) == 0
	}
	select {
	case <-p.ended:
		return false
	default:
		return slices.Equal(p.listen, listen)
	}
}

// release lets the process take over.
func (p *process) release() {
	if p != nil {
		p.stop()
		p.serving.Wait()
		p.pipe.Close()
	}
}

func (p *process) kill() {
	if p != nil {
		_ = p.cmd.Process.Kill() // it may have ended
		<-p.ended
		p.release()
	}
}
