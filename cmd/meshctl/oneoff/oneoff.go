// Package oneoff runs a command in a new container of a service, and connects it to the terminal.
package oneoff

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Exit statuses that are not the command's own, as in "docker run".
const statusFailed, statusInterrupted = 125, 130

var errInterrupted = cli.StatusError{StatusCode: statusInterrupted, Status: "interrupted; the container is being removed"}

// session is the client's side of one command.
type session struct {
	cli command.Cli
	req report.RunRequest
	// states has what the manager reports. The last one has Exited or Error.
	states chan report.RunStatus
	api    meshapi.Client
	note   string
}

// Run runs a command. Each error is a cli.StatusError.
func Run(ctx context.Context, dockerCLI command.Cli, service string, req report.RunRequest) error {
	s := &session{cli: dockerCLI, req: req, states: make(chan report.RunStatus), api: meshapi.NewLasting(dockerCLI.Client())}
	defer s.api.Close()
	err := s.run(ctx, service)
	switch {
	case err == nil || errors.As(err, &cli.StatusError{}):
		return err
	case ctx.Err() != nil:
		return errInterrupted
	}
	return cli.StatusError{StatusCode: statusFailed, Cause: err}
}

func (s *session) run(interrupt context.Context, service string) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(interrupt))
	defer cancel(nil)
	keep := context.AfterFunc(interrupt, func() { cancel(errInterrupted) }) // once the command runs, it gets the signal instead
	defer keep()
	body, err := json.Marshal(s.req)
	if err != nil {
		return err
	}
	run := report.Run
	if s.req.Template != nil {
		run = report.RunTemplate
	}
	resp, err := run.For(service).Open(ctx, s.api, bytes.NewReader(body))
	if err != nil {
		return err
	}
	background.Go(func() { s.receive(ctx, resp.Body) })
	for first := true; ; first = false {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case state := <-s.states:
			if err := s.show(state); err != nil {
				return err
			}
			if first {
				background.Go(func() { cancel(s.renew(ctx, state.TaskID)) })
			}
			if state.ContainerID != "" {
				return s.attach(ctx, state, keep)
			}
		}
	}
}

// receive passes the states on. It keeps the stream open until ctx ends, because the manager then removes the container.
func (s *session) receive(ctx context.Context, stream io.ReadCloser) {
	defer stream.Close()
	for in, last := json.NewDecoder(stream), false; !last; {
		var state report.RunStatus
		if err := in.Decode(&state); err != nil {
			state.Error = lost("the manager").Error()
		}
		select {
		case s.states <- state:
		case <-ctx.Done():
		}
		last = state.Exited || state.Error != ""
	}
	<-ctx.Done()
}

// renew renews the lease of the task until ctx ends, or the manager has not responded for as long as a lease lasts.
func (s *session) renew(ctx context.Context, task string) error {
	for tick.Sleep(ctx, store.OneOffLease/4) {
		attempt, cancel := context.WithTimeout(ctx, store.OneOffLease)
		_, err := report.RenewRun.For(task).Do(attempt, s.api)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) { // others may pass, and no lease expires without a leader
			return lost("the manager")
		}
	}
	return nil
}

// show prints the note of a state, and returns its error.
func (s *session) show(state report.RunStatus) error {
	if state.Error != "" {
		return errors.New(terminal.Printable(state.Error))
	}
	if state.Note != "" && state.Note != s.note {
		s.note = state.Note
		fmt.Fprintln(s.cli.Err(), terminal.Printable(s.note))
	}
	return nil
}

func lost(peer string) error {
	return fmt.Errorf("lost the connection to %s: the result of the command is unknown, and its container will be removed", peer)
}
