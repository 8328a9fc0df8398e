// Package probe runs clients in a lab that call a target at regular intervals. It keeps all results, so that a test can check later what a client saw during a change.
// The clients run `sample probe` on the client machine, on a node, or inside of a container. Those in containers are not started through the engine, so that they keep
// running while the engine is stopped.
package probe

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// Spec configures a client.
type Spec struct {
	// Node is a node of the lab, or lab.Client.
	Node string
	// PID is a process on the node whose container the client runs in. If it is zero, the client runs on the node itself, and Sample is the path of the program.
	PID    int
	Sample string
	// Target is a URL (http, udp://HOST:PORT or stream://HOST:PORT). With Lookup, it is a name to resolve.
	Target string
	Lookup bool
	// Hold is the number of connections that stay open and are used in turn. If it is zero, each call opens a new one. If Idle is set, they are used only at the beginning
	// and at the end.
	Hold int
	Idle bool
	// Every is the interval between calls. Timeout is the timeout of each call.
	Every, Timeout time.Duration
}

func (s Spec) String() string {
	from := s.Node
	if s.PID != 0 {
		from = "a container on " + s.Node
	}
	if s.Hold > 0 {
		from += fmt.Sprintf(" over %d connections", s.Hold)
	}
	if s.Idle {
		from += " that are idle"
	}
	return from + " -> " + s.Target
}

// command returns the command that runs on the node. In a container, it is the program in the container's image.
func (s Spec) command() []string {
	args := []string{s.Sample}
	if s.PID != 0 {
		args = []string{"nsenter", "-t", strconv.Itoa(s.PID), "-n", "-m", "/bin/sample"}
	}
	args = append(args, "probe", "-stdin", "-every", s.Every.String(), "-timeout", s.Timeout.String())
	if s.Lookup {
		args = append(args, "-lookup")
	}
	if s.Hold > 0 {
		args = append(args, "-hold", strconv.Itoa(s.Hold))
	}
	if s.Idle {
		args = append(args, "-idle")
	}
	return append(args, s.Target)
}

// Sample is the result of one call.
type Sample struct {
	Start time.Time
	Took  time.Duration
	OK    bool
	// What is the answer, or the error.
	What string
}

func (s Sample) String() string {
	word := "ok"
	if !s.OK {
		word = "failed"
	}
	return fmt.Sprintf("%s %s after %v: %s", s.Start.Format("15:04:05.000"), word, s.Took.Round(time.Millisecond), s.What)
}

// Broke returns the server whose connection a call found broken, or "" if the call failed for another reason.
func (s Sample) Broke() string {
	rest, broke := strings.CutPrefix(s.What, "broke ")
	host, _, _ := strings.Cut(rest, ":")
	if s.OK || !broke {
		return ""
	}
	return host
}

// Probe is a client that continuously calls a target.
type Probe struct {
	Spec
	stdin io.Closer
	done  chan error

	mu      sync.Mutex
	samples []Sample
}

// Start starts a client. Stop ends it.
func Start(l *lab.Lab, s Spec) (*Probe, error) {
	args := s.command()
	cmd := exec.Command(args[0], args[1:]...)
	// Linux shares processors between sessions first (sched(7), "autogroup"). In the test's session, all clients together would get
	// as much time as one daemon of a lab, and time out by themselves.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, in := io.Pipe()
	var complaint bytes.Buffer
	cmd.Stdout, cmd.Stderr = in, &complaint
	p := &Probe{Spec: s, stdin: stdin, done: make(chan error, 1)}
	ended := make(chan error, 1)
	go func() {
		err := l.Exec(s.Node, cmd)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(complaint.Bytes()))
		}
		in.Close()
		ended <- err
	}()
	go func() {
		p.done <- errors.Join(p.collect(out), <-ended)
		close(p.done)
	}()
	return p, nil
}

// Stop ends the client, and waits for calls in progress. It may be called several times.
func (p *Probe) Stop() error {
	p.stdin.Close()
	if err := <-p.done; err != nil {
		return fmt.Errorf("%v: %w", p, err)
	}
	return nil
}

func (p *Probe) collect(r *io.PipeReader) error {
	defer r.Close() // unblocks the writer after an error
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		s, err := Parse(lines.Text())
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.samples = append(p.samples, s)
		p.mu.Unlock()
	}
	return lines.Err()
}

// Parse parses an output line of `sample probe`.
func Parse(line string) (Sample, error) {
	f := strings.SplitN(line, " ", 4)
	if len(f) != 4 || f[2] != "ok" && f[2] != "fail" {
		return Sample{}, fmt.Errorf("unexpected output of a probe: %q", line)
	}
	start, err := strconv.ParseInt(f[0], 10, 64)
	if err != nil {
		return Sample{}, err
	}
	took, err := strconv.ParseInt(f[1], 10, 64)
	if err != nil {
		return Sample{}, err
	}
	return Sample{Start: time.UnixMicro(start), Took: time.Duration(took) * time.Microsecond, OK: f[2] == "ok", What: f[3]}, nil
}

// Between returns the completed calls that began in a period of time.
func (p *Probe) Between(from, to time.Time) []Sample {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []Sample
	for _, s := range p.samples {
		if !s.Start.Before(from) && s.Start.Before(to) {
			out = append(out, s)
		}
	}
	return out
}

// Failures returns the failed calls that began in a period of time.
func (p *Probe) Failures(from, to time.Time) []Sample {
	var out []Sample
	for _, s := range p.Between(from, to) {
		if !s.OK {
			out = append(out, s)
		}
	}
	return out
}

// Pause returns for how long calls failed after from: the intervals of the first and the last failed call, and all between them.
func (p *Probe) Pause(from time.Time) time.Duration {
	failed := p.Failures(from, time.Now())
	if len(failed) == 0 {
		return 0
	}
	slices.SortFunc(failed, func(a, b Sample) int { return a.Start.Compare(b.Start) })
	return failed[len(failed)-1].Start.Sub(failed[0].Start) + p.Every
}
