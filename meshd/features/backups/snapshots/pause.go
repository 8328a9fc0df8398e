package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/internal/proc"
)

// Command is the first argument with which meshd starts itself to pause containers. The program must then call Serve.
const Command = "pause-containers"

// processName does not contain "meshd", so that the process survives "pkill meshd".
const processName = "mesh-pause"

// ErrTooLong means that the containers were resumed because the time was over.
var ErrTooLong = errors.New("the pause took too long")

// Pauser pauses the containers of one engine for a limited time.
//
// A separate process pauses and resumes them, so they continue even if meshd is killed or hangs. That process writes one byte when they are
// paused, and resumes them when its input ends or the time is over. It keeps a file for each paused container, in case it is killed too.
type Pauser struct {
	socket, dir string
	// turn allows one pause at a time. Two would slow each other down, and could share a container.
	turn *semaphore.Weighted
}

// NewPauser returns a Pauser for the engine at socket. dir is created when it is needed, and need not survive a reboot.
func NewPauser(socket, dir string) *Pauser {
	if !strings.Contains(socket, "://") {
		socket = "unix://" + socket
	}
	return &Pauser{socket: socket, dir: dir, turn: semaphore.NewWeighted(1)}
}

// While calls f while containers are paused, and returns how long that took. It fails if one of them is no longer paused at the end.
// Containers that somebody else has paused stay so.
func (p *Pauser) While(ctx context.Context, containers []string, limit time.Duration, f func(context.Context) error) (time.Duration, error) {
	if err := p.turn.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	defer p.turn.Release(1)
	began := time.Now()
	limited, cancel := context.WithTimeoutCause(ctx, limit, ErrTooLong)
	defer cancel()
	err := p.run(limited, append([]string{Command, p.socket, p.dir, limit.String()}, containers...), f)
	if err != nil {
		err = errors.Join(cmp.Or(context.Cause(limited), err), p.resume(context.WithoutCancel(ctx), time.Minute))
	}
	return time.Since(began), err
}

func (p *Pauser) run(ctx context.Context, args []string, f func(context.Context) error) error {
	var complaint strings.Builder
	cmd := proc.Self(processName, args...)
	cmd.Dir, cmd.Stderr = "", &complaint // the paths in args may be relative
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { in.Close() }) // f may be slow to return
	if _, err = out.Read(make([]byte, 1)); err == nil {
		err = f(ctx)
	}
	if !stop() {
		err = context.Cause(ctx)
	}
	in.Close()
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("pause: %s", cmp.Or(strings.TrimPrefix(strings.TrimSpace(complaint.String()), "meshd: "), err.Error()))
	}
	return err
}

// Recover resumes the containers that are paused because both meshd and the other process were killed.
func (p *Pauser) Recover(ctx context.Context) error {
	if err := p.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.turn.Release(1)
	return p.resume(ctx, resumeTimeout)
}
