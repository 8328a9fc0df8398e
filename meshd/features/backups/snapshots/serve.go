package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
)

// resumeTimeout is how long an engine may be away. With live-restore, its containers stay paused meanwhile.
const resumeTimeout = time.Hour

// Serve runs the process that pauses containers. args are the arguments after Command.
func Serve(args []string) error {
	if len(args) < 3 {
		return errors.New(Command + " is for internal use")
	}
	limit, err := time.ParseDuration(args[2])
	if err != nil {
		return err
	}
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0) // it also works under meshd's name
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ErrTooLong)
	defer cancel()
	p := NewPauser(args[0], args[1])
	return errors.Join(p.hold(ctx, args[3:]), p.resume(context.Background(), resumeTimeout))
}

// hold pauses containers, and waits for the end of the input.
func (p *Pauser) hold(ctx context.Context, containers []string) error {
	engine, err := client.New(client.WithHost(p.socket))
	if err != nil {
		return err
	}
	defer engine.Close()
	var paused []string
	for _, id := range containers {
		if runs, err := p.pause(ctx, engine, id); err != nil {
			return err
		} else if runs {
			paused = append(paused, id)
		}
	}
	fmt.Println()
	done := make(chan struct{})
	go func() { // ends with the process
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(done)
	}()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-done:
	}
	for _, id := range paused {
		if state, err := stateOf(ctx, engine, id); err != nil {
			return err
		} else if !state.Paused {
			return fmt.Errorf("container %.12s was resumed or stopped too early", id)
		}
	}
	return nil
}

// pause pauses a container if it has processes, and reports whether it has.
func (p *Pauser) pause(ctx context.Context, engine *client.Client, id string) (bool, error) {
	state, err := stateOf(ctx, engine, id)
	if err != nil || !state.Running || state.Restarting || state.Paused {
		return state.Paused, err
	}
	if err := errors.Join(os.MkdirAll(p.dir, 0o700), os.WriteFile(filepath.Join(p.dir, id), nil, 0o600)); err != nil {
		return false, err
	}
	// A slow engine would carry out a canceled request later, when nobody is left to undo it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeTimeout)
	defer cancel()
	_, err = engine.ContainerPause(ctx, id, client.ContainerPauseOptions{})
	return true, err
}

// resume resumes the containers that have a file. It retries until the timeout.
func (p *Pauser) resume(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	backoff := tick.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for {
		var err error
		files, _ := os.ReadDir(p.dir) // missing before the first pause
		for _, f := range files {
			err = errors.Join(err, p.resumeOne(ctx, f.Name()))
		}
		if err == nil || !tick.Sleep(ctx, backoff.Next()) {
			return err
		}
	}
}

func (p *Pauser) resumeOne(ctx context.Context, id string) error {
	engine, err := client.New(client.WithHost(p.socket))
	if err != nil {
		return err
	}
	defer engine.Close()
	if _, err := engine.ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{}); err != nil {
		if state, unknown := stateOf(ctx, engine, id); unknown != nil || state.Paused {
			return fmt.Errorf("resume container %.12s: %w", id, err)
		}
	}
	return os.RemoveAll(filepath.Join(p.dir, id))
}

// stateOf returns the state of a container, which is zero if it was removed.
func stateOf(ctx context.Context, engine *client.Client, id string) (container.State, error) {
	c, err := engine.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return container.State{}, nil
	}
	if err != nil || c.Container.State == nil {
		return container.State{}, err
	}
	return *c.Container.State, nil
}
