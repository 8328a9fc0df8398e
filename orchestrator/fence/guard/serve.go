package guard

import (
	"cmp"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// poll is how often the guard reads the leases and the clock. A timer for the next deadline would be late after a suspend.
	poll = 100 * time.Millisecond
	// lockFD is the descriptor of the locked directory, the first of exec.Cmd.ExtraFiles.
	lockFD = 3
)

// Serve runs the guard process for the working directory, until no lease is left to enforce.
func Serve([]string) error {
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP) // they are meant for meshd, and the containers outlive that
	runtime.GOMAXPROCS(1)
	// The guard also works without these.
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0)
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0)

	e := enforcer{guard: New("."), progress: map[string]progress{}}
	for {
		if e.enforce() {
			<-time.After(poll)
			continue
		}
		// meshd may have added a lease just now, and found the lock taken.
		if err := unix.Flock(lockFD, unix.LOCK_UN); err != nil {
			return os.NewSyscallError("flock", err)
		}
		if !e.enforce() || unix.Flock(lockFD, unix.LOCK_EX|unix.LOCK_NB) != nil {
			return nil
		}
	}
}

// progress is how far the guard is with a container whose lease has run out.
type progress int

const (
	unseen    progress = iota // it had no process so far
	signalled                 // it has got a signal
	gone                      // it has ended
)

type enforcer struct {
	guard    *Guard
	leases   []Lease
	progress map[string]progress // by container
}

// enforce sends the signals that are due. It reports whether any container runs or may still start.
func (e *enforcer) enforce() (busy bool) {
	now := e.guard.Now()                           // first, so that a delay cannot make current leases look old
	if leases, err := e.guard.read(); err == nil { // otherwise the last ones stay in force
		e.leases = leases
	}
	due, next := map[string]syscall.Signal{}, map[string]progress{}
	for _, l := range e.leases {
		switch p := e.progress[l.Container]; {
		case now < l.Stop:
			busy = true
		case p == gone:
			next[l.Container] = gone
		case now >= l.Kill:
			due[l.Container] = unix.SIGKILL
		case p == unseen:
			due[l.Container] = cmp.Or(l.Signal, unix.SIGTERM)
		default:
			due[l.Container] = 0 // only checks that it runs
		}
	}
	running, complete := send(due)
	for _, l := range e.leases {
		if _, checked := due[l.Container]; !checked {
			continue
		}
		switch p := e.progress[l.Container]; {
		case running[l.Container]:
			next[l.Container], busy = signalled, true
		case complete && (l.Started || p == signalled):
			next[l.Container] = gone
		default:
			next[l.Container], busy = p, true
		}
	}
	e.progress = next
	return busy
}
