package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/internal/tick"
)

// process is a child process of the coordinator that reports its state as a value of type S.
type process[S any] struct {
	name string
	cmd  *exec.Cmd
	in   io.WriteCloser
	done chan struct{}

	mu    sync.Mutex
	state S
	err   error // set when done is closed
}

// spawn starts this program in another role.
func spawn[S any](name string, progress io.Writer, args ...string) (*process[S], error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &process[S]{name: name, cmd: exec.Command(self, args...), done: make(chan struct{})}
	p.cmd.Stderr = progress
	// No child outlives the coordinator, even if that is killed.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := p.cmd.StdoutPipe()
	if err == nil {
		p.in, err = p.cmd.StdinPipe()
	}
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go p.follow(out)
	return p, nil
}

func (p *process[S]) follow(out io.Reader) {
	defer close(p.done)
	dec := json.NewDecoder(out)
	for {
		var s S
		if err := dec.Decode(&s); err != nil {
			break
		}
		p.mu.Lock()
		p.state = s
		p.mu.Unlock()
	}
	err := p.cmd.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = fmt.Errorf("%s ended: %w", p.name, errors.Join(err, io.EOF))
}

// look returns the state that the process reported last. The error is set once the process has ended.
func (p *process[S]) look() (S, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state, p.err
}

// until waits until the state satisfies ok. The text what describes the condition in errors.
func (p *process[S]) until(ctx context.Context, what string, ok func(S) bool) error {
	tick := time.NewTicker(tellEvery / 2)
	defer tick.Stop()
	for {
		s, err := p.look()
		if err != nil || ok(s) {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: waiting until %s, it is at %+v: %w", p.name, what, s, ctx.Err())
		case <-tick.C:
		}
	}
}

// stop ends the process with SIGTERM.
func (p *process[S]) stop() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.done:
		return nil
	case <-time.After(stopPatience):
		p.kill()
		return fmt.Errorf("%s did not stop within %s", p.name, stopPatience)
	}
}

// stopPatience is how long a process may take to stop.
const stopPatience = 30 * time.Second

func (p *process[S]) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.done
}

// usage is the CPU time and memory that a process has used.
type usage struct {
	cpu time.Duration
	// rss is the resident memory, peak its maximum so far, in bytes.
	rss, peak int64
}

// collect makes a manager release the memory that it does not need, and returns what it uses then. Its peak starts anew.
func (p *process[S]) collect(ctx context.Context) (usage, error) {
	if _, err := fmt.Fprintln(p.in, commandCollect); err != nil {
		return usage{}, err
	}
	tick.Sleep(ctx, collectTime)
	const resetPeak = "5" // proc(5), clear_refs
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.cmd.Process.Pid), []byte(resetPeak), 0); err != nil {
		return usage{}, err
	}
	return p.used()
}

func (p *process[S]) used() (usage, error) {
	process, err := procfs.NewProc(p.cmd.Process.Pid)
	if err != nil {
		return usage{}, err
	}
	stat, err := process.Stat()
	if err != nil {
		return usage{}, err
	}
	status, err := process.NewStatus()
	cpu := time.Duration(stat.CPUTime() * float64(time.Second))
	return usage{cpu: cpu, rss: int64(status.VmRSS), peak: int64(status.VmHWM)}, err
}
