// Package forward implements "meshctl forward", which listens on local ports and forwards their TCP connections to tasks. Package
// forwardapi describes the protocol.
package forward

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
)

// noticeAfter is how long a connection waits before the user is told.
const noticeAfter = 5 * time.Second

// forwarder serves the connections of all ports.
type forwarder struct {
	session  session
	problems *log.Logger
	running  sync.WaitGroup
}

// Run forwards the ports in args until ctx ends. It prints their addresses to out, and why connections fail to problems.
func Run(ctx context.Context, api meshapi.Dialer, args []string, out, problems io.Writer) (err error) {
	ports := make([]port, len(args))
	for i, arg := range args {
		if ports[i], err = parsePort(arg); err != nil {
			return err
		}
	}
	f := &forwarder{session: newSession(api), problems: log.New(problems, "", log.Ltime)}
	defer f.session.CloseIdleConnections()
	defer f.running.Wait()
	listeners := make([][]*net.TCPListener, len(ports))
	for i, p := range ports {
		if err := f.session.check(ctx, p.target); err != nil {
			return err
		}
		if listeners[i], err = listen(p.local); err != nil {
			return fmt.Errorf("%w\nPut another local port in front, or 0 for any free one: meshctl forward 0:%s", err, p.target)
		}
		for _, l := range listeners[i] {
			defer l.Close()
		}
	}
	for i, p := range ports {
		var addrs []string
		for _, l := range listeners[i] {
			addrs = append(addrs, l.Addr().String())
			f.running.Go(func() { f.accept(ctx, l, p.target) })
		}
		fmt.Fprintf(out, "Forwarding %s to %s\n", strings.Join(addrs, " and "), p.target)
	}
	<-ctx.Done()
	return nil
}

func (f *forwarder) accept(ctx context.Context, l *net.TCPListener, to forwardapi.Target) {
	for ctx.Err() == nil {
		socket, err := l.AcceptTCP()
		if err != nil { // too many open files, for example
			f.report(ctx, to, err.Error())
			tick.Sleep(ctx, time.Second)
			continue
		}
		f.running.Go(func() { f.serve(ctx, socket, to) })
	}
}

func (f *forwarder) serve(ctx context.Context, socket *net.TCPConn, to forwardapi.Target) {
	notice := time.AfterFunc(noticeAfter, func() { f.report(ctx, to, "a connection waits for a healthy task or for the manager") })
	stream, err := f.session.connect(ctx, to)
	notice.Stop()
	if err != nil {
		f.report(ctx, to, err.Error())
		_ = socket.SetLinger(0) // a reset, which does not look like an empty response
		socket.Close()
	} else if forwardapi.Laptop.Pipe(ctx, socket, stream) {
		f.report(ctx, to, "a connection was reset by the task, or lost on the way")
	}
}

// report prints a problem, unless the user has stopped the command.
func (f *forwarder) report(ctx context.Context, to forwardapi.Target, text string) {
	if ctx.Err() == nil {
		f.problems.Printf("%s: %s", to, terminal.PrintableLines(text))
	}
}
