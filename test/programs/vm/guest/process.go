package guest

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Command is a program to start.
type Command struct {
	Args []string
	// Env is added to the guest's environment.
	Env []string
	// If Combined is set, the standard error goes to the standard output.
	Combined bool
}

// Started describes a program that runs.
type Started struct {
	PID                   int
	Stdin, Stdout, Stderr Handle
}

type process struct {
	cmd     *exec.Cmd
	outputs []output
}

// output is a pipe from a program. It ends with that program, although the program's children may keep the other end open.
type output struct{ *os.File }

func (o output) end() { _ = o.SetReadDeadline(time.Now()) }

func (o output) Read(b []byte) (int, error) {
	n, err := o.File.Read(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	raw, err := o.SyscallConn()
	if err != nil {
		return 0, err
	}
	err = raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), b) }) // it does not block
	if err != nil || n <= 0 {
		return 0, io.EOF
	}
	return n, nil
}

// Start starts a program.
func (a *Agent) Start(c Command, started *Started) error {
	var readers, writers [3]*os.File
	for i := range readers {
		var err error
		readers[i], writers[i], err = os.Pipe()
		if err != nil {
			return err
		}
	}
	defer readers[0].Close()
	defer writers[1].Close()
	defer writers[2].Close()
	p := &process{cmd: exec.Command(c.Args[0], c.Args[1:]...), outputs: []output{{readers[1]}, {readers[2]}}}
	p.cmd.Env = append(os.Environ(), c.Env...)
	p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr = readers[0], writers[1], writers[2]
	if c.Combined {
		p.cmd.Stderr = p.cmd.Stdout
	}
	if err := p.cmd.Start(); err != nil {
		return errors.Join(err, writers[0].Close(), readers[1].Close(), readers[2].Close())
	}
	*started = Started{PID: p.cmd.Process.Pid, Stdin: a.add(writers[0]), Stdout: a.add(p.outputs[0]), Stderr: a.add(p.outputs[1])}
	a.processes.Store(started.PID, p)
	return nil
}

// Wait waits until a program has ended, and returns its exit status as a shell does.
func (a *Agent) Wait(pid int, status *int) error {
	found, running := a.processes.Load(pid)
	if !running {
		return os.ErrProcessDone
	}
	defer a.processes.Delete(pid)
	p := found.(*process)
	state, err := p.cmd.Process.Wait()
	if err != nil {
		return err
	}
	for _, o := range p.outputs {
		o.end()
	}
	*status = state.ExitCode()
	if how := state.Sys().(syscall.WaitStatus); how.Signaled() {
		*status = 128 + int(how.Signal())
	}
	return nil
}

// Kill kills a program, if it still runs.
func (a *Agent) Kill(pid int, _ *int) error {
	if p, running := a.processes.Load(pid); running {
		_ = p.(*process).cmd.Process.Kill() // it may have ended meanwhile
	}
	return nil
}
