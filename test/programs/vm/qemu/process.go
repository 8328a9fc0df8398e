package qemu

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/meshd/meshd/test/programs/vm/guest"
)

// Process is a program that runs in a guest.
type Process struct {
	Stdin   io.WriteCloser
	machine *Machine
	pid     int
	// ended is closed when the program has ended and its output is copied. Then status and err are valid.
	ended  chan struct{}
	status int
	err    error
}

// Start starts a program, and copies its output to the writers. If stderr is nil, stdout gets both in their order.
func (m *Machine) Start(arguments, environment []string, stdout, stderr io.Writer) (*Process, error) {
	var started guest.Started
	err := m.agent.Call("Agent.Start", guest.Command{Args: arguments, Env: environment, Combined: stderr == nil}, &started)
	if err != nil {
		return nil, fmt.Errorf("start %s on Linux %s: %w", arguments[0], m.Kernel, err)
	}
	p := &Process{Stdin: stream{m.agent, started.Stdin}, machine: m, pid: started.PID, ended: make(chan struct{})}
	var running sync.WaitGroup
	running.Go(func() { stream{m.agent, started.Stdout}.copyTo(stdout) })
	running.Go(func() { stream{m.agent, started.Stderr}.copyTo(stderr) })
	go func() {
		p.err = m.agent.Call("Agent.Wait", p.pid, &p.status)
		running.Wait()
		_ = p.Stdin.Close() // the caller may have done so
		close(p.ended)
	}()
	return p, nil
}

// Wait returns the program's exit status. The error says that the guest has ended first.
func (p *Process) Wait() (int, error) {
	<-p.ended
	if p.err != nil {
		return 0, fmt.Errorf("the guest has ended: %w%s", p.err, p.machine.Console())
	}
	return p.status, nil
}

// Kill kills the program, and waits until it has ended.
func (p *Process) Kill() {
	_ = p.machine.agent.Call("Agent.Kill", p.pid, new(int)) // it fails only if the guest has ended
	<-p.ended
}

// Run runs a program without input, and returns its exit status.
func (m *Machine) Run(arguments []string, output io.Writer) (int, error) {
	p, err := m.Start(arguments, nil, output, nil)
	if err != nil {
		return 0, err
	}
	_ = p.Stdin.Close() // the program may have ended
	return p.Wait()
}

// Output runs a program, and returns what it has printed. The error includes that, too.
func (m *Machine) Output(arguments ...string) (string, error) {
	var out strings.Builder
	status, err := m.Run(arguments, &out)
	if err == nil && status != 0 {
		err = fmt.Errorf("%s on Linux %s: exit status %d\n%s", strings.Join(arguments, " "), m.Kernel, status, out.String())
	}
	return out.String(), err
}
