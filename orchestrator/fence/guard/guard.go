// Package guard stops the containers of fenced tasks when their leases expire. It runs as a separate process that needs
// neither meshd nor the engine, because both may be frozen or dead. [Guard] is meshd's side, and [Serve] runs the
// process.
//
// meshd and the guard share a directory. meshd writes the leases to a file there, and the guard reads the file several
// times a second. The guard holds a lock on the directory, so meshd can tell whether it has to start a guard. The guard
// exits when it has no lease to enforce.
//
// There is no other state, so either process can be replaced at any time, also by another version. The file format must
// therefore stay compatible.
package guard

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/proc"
)

// Command is the first argument with which meshd starts itself as the guard. The program must then call Serve.
const Command = "guard-leases"

// processName does not contain "meshd", so that the guard survives "pkill meshd".
const processName = "mesh-fence"

const leasesFile = "leases.json"

// Lease is the permission for a container to run.
type Lease struct {
	Task      string
	Container string
	// Signal is the container's stop signal. Zero means SIGTERM.
	Signal syscall.Signal `json:",omitempty"`
	// Stop is when the container gets its stop signal, and Kill when it is killed, on the clock of Now.
	Stop, Kill time.Duration
	// Started is set once the container has started. Until then, the engine may start it at any time, also after Kill.
	Started bool `json:",omitempty"`
}

// state is the content of leasesFile.
type state struct {
	// Boot identifies the start of the machine from which the times count.
	Boot   string
	Leases []Lease
}

// Guard is meshd's side of the guard process.
type Guard struct{ dir string }

// New returns the guard for a directory. It creates neither the directory nor a process until there is a lease.
func New(dir string) *Guard { return &Guard{dir} }

// Now returns the time since the machine started. Unlike Go's monotonic clock, it is the same in all processes and continues while the
// system is suspended.
func (*Guard) Now() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // fails only for unknown clocks
	return time.Duration(now.Nano())
}

// Leases returns the leases of the last Set since the machine started.
func (g *Guard) Leases() ([]Lease, error) {
	leases, err := g.read()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return leases, err
}

func (g *Guard) read() ([]Lease, error) {
	data, err := os.ReadFile(filepath.Join(g.dir, leasesFile))
	if err != nil {
		return nil, fmt.Errorf("read leases: %w", err)
	}
	var s state
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, fmt.Errorf("read leases: %w", err)
	}
	if boot, err := bootID(); err != nil || s.Boot != boot {
		return nil, err
	}
	return s.Leases, nil
}

func bootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(id), err
}

// Set replaces the leases. If it returns nil, a guard process enforces them.
func (g *Guard) Set(leases []Lease) error {
	if err := g.write(leases); err != nil {
		return fmt.Errorf("save leases: %w", err)
	}
	if len(leases) == 0 {
		return nil
	}
	if err := g.start(); err != nil {
		return fmt.Errorf("start the guard process: %w", err)
	}
	return nil
}

func (g *Guard) write(leases []Lease) error {
	boot, err := bootID()
	if err != nil {
		return err
	}
	data, err := json.Marshal(state{boot, leases})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(g.dir, 0o700); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(g.dir, leasesFile), data, 0o600)
}

// start starts a guard process unless one holds the lock. The new process inherits the lock.
func (g *Guard) start() error {
	lock, err := os.Open(g.dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	switch err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); {
	case errors.Is(err, unix.EWOULDBLOCK):
		return nil
	case err != nil:
		return err
	}
	cmd := proc.Self(processName, Command)
	cmd.Dir, cmd.ExtraFiles = g.dir, []*os.File{lock}
	return proc.Start(cmd)
}

// Kill kills the processes that a container still has.
func (*Guard) Kill(container string) {
	send(map[string]syscall.Signal{container: unix.SIGKILL})
}
