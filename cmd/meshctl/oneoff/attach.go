package oneoff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/docker/cli/cli"
	containercmd "github.com/docker/cli/cli/command/container"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/moby/term"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/report"
)

// exitPatience is how long the exit of a container may follow the end of its output. After that, the output counts as cut off.
const exitPatience = 15 * time.Second

// escapeKeys are Ctrl-P and Ctrl-Q. They end a command that ignores Ctrl-C.
var escapeKeys = []byte{16, 17}

// attachment is a connection to the container of a command.
type attachment struct {
	*session
	node client.APIClient
	id   string
	// exit fails if the way to the node breaks. The output then just ends.
	exit          client.ContainerWaitResult
	input, output chan error
	signals       chan os.Signal
}

// attach connects to a container before it starts, so that no output is lost. It calls takeSignals when it handles them itself.
func (s *session) attach(ctx context.Context, state report.RunStatus, takeSignals func() bool) (err error) {
	a := attachment{session: s, id: state.ContainerID, input: make(chan error, 1), output: make(chan error, 1), signals: make(chan os.Signal, 2)}
	if a.node, err = meshapi.NodeClient(s.cli.Client(), state.NodeID); err != nil {
		return err
	}
	defer a.node.Close()
	conn, err := a.node.ContainerAttach(ctx, a.id, client.ContainerAttachOptions{Stream: true, Stdin: s.req.Stdin, Stdout: true, Stderr: true})
	if err != nil {
		return err
	}
	defer conn.Close()
	a.exit = a.node.ContainerWait(ctx, a.id, client.ContainerWaitOptions{Condition: container.WaitConditionNextExit})
	if s.req.TTY && s.req.Stdin {
		defer s.cli.In().RestoreTerminal()
		defer s.cli.Out().RestoreTerminal()
		if err := cmp.Or(s.cli.In().SetRawTerminal(), s.cli.Out().SetRawTerminal()); err != nil {
			return err
		}
	}
	signal.Notify(a.signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(a.signals)
	if !takeSignals() {
		return errInterrupted
	}
	if _, err := report.StartRun.For(state.TaskID).Do(ctx, s.api); err != nil {
		return fmt.Errorf("it is unknown whether the command has started: %w", err)
	}
	// Nobody waits for these, because reads and writes of the standard streams cannot be canceled.
	go func() { a.output <- a.copyOutput(conn.Reader) }()
	if s.req.Stdin {
		go func() { a.input <- a.copyInput(&conn.HijackedResponse) }()
	}
	return a.wait(ctx)
}

func (a attachment) copyOutput(from io.Reader) (err error) {
	if a.req.TTY {
		_, err = io.Copy(a.cli.Out(), from)
	} else {
		_, err = stdcopy.StdCopy(a.cli.Out(), a.cli.Err(), from)
	}
	return err
}

// copyInput returns only the errors of reading, because a command need not take all its input.
func (a attachment) copyInput(to *client.HijackedResponse) error {
	var in io.Reader = a.cli.In()
	if a.req.TTY {
		in = term.NewEscapeProxy(in, escapeKeys)
	}
	_, err := io.Copy(struct{ io.Writer }{to.Conn}, in)
	if failed, ok := errors.AsType[*os.PathError](err); ok && failed.Op == "read" {
		return err
	}
	if errors.As(err, &term.EscapeError{}) {
		return errInterrupted
	}
	if !a.req.TTY { // the engine would end the output of a terminal, too
		_ = to.CloseWrite()
	}
	return nil
}

// wait returns the result when the output has ended, and both the node and the manager have reported the exit.
func (a attachment) wait(ctx context.Context) (err error) {
	var state report.RunStatus
	var overdue <-chan time.Time
	var exited, sized, interrupted bool
	for err == nil && (!exited || !state.Exited || overdue == nil) {
		select {
		case <-ctx.Done():
			err = context.Cause(ctx)
		case state = <-a.states:
			if err = a.show(state); err == nil && a.req.TTY && state.Started && !state.Exited && !sized {
				sized, err = true, containercmd.MonitorTtySize(ctx, &dockercmd.CLI{Cli: a.cli, API: quietResize{a.node}}, a.id, false)
			}
		case err = <-a.input:
		case err = <-a.output:
			overdue = time.After(exitPatience)
		case <-overdue:
			if !exited {
				err = lost("the container")
			}
		case <-a.exit.Result:
			exited = true
		case <-a.exit.Error: //nolint:errcheck // any error means that the connection is gone
			err = lost("the node")
		case sig := <-a.signals:
			if interrupted || sig != os.Interrupt {
				return errInterrupted
			}
			interrupted, err = true, a.interrupt(ctx)
		}
	}
	if err == nil && state.ExitCode != 0 {
		return cli.StatusError{StatusCode: state.ExitCode}
	}
	return err
}

// interrupt passes Ctrl-C on to a command without a terminal.
func (a attachment) interrupt(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, exitPatience)
	defer cancel()
	if _, err := a.node.ContainerKill(ctx, a.id, client.ContainerKillOptions{Signal: "INT"}); err != nil {
		return errInterrupted
	}
	fmt.Fprintln(a.cli.Err(), "Interrupting the command; press Ctrl-C again to remove its container")
	return nil
}

// quietResize ignores failures to resize a terminal, since its command may just have ended.
type quietResize struct{ client.APIClient }

// ContainerResize implements client.APIClient.
func (q quietResize) ContainerResize(ctx context.Context, id string, o client.ContainerResizeOptions) (client.ContainerResizeResult, error) {
	result, _ := q.APIClient.ContainerResize(ctx, id, o)
	return result, nil
}
