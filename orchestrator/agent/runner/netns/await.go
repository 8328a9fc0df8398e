package netns

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
)

// As soon as a task is running, all nodes send connections to it, but a process needs some time
// until it listens. So a container without a health check is ready once it listens on a port.
const (
	// listenTimeout limits the wait, because an image may expose ports that its program does
	// not open.
	listenTimeout = 2 * time.Second
	// acceptTimeout limits the wait for a process to accept pending connections. It may hang,
	// which may be the reason to stop it.
	acceptTimeout = time.Second
	// socketPoll and diagPoll are the first intervals between two looks at a socket table, and
	// between two requests to sock_diag, which take much less time.
	socketPoll = 10 * time.Millisecond
	diagPoll   = 2 * time.Millisecond
)

// AwaitListen waits until a process of the container listens on one of the exposed TCP ports.
// It returns at once if there are none, and if the container has ended.
func AwaitListen(ctx context.Context, proc string, pid int, c *container.Config) {
	ports := TCPPorts(c)
	if len(ports) == 0 || c.Labels[label.OneOff] != "" {
		return
	}
	first, listens := socketPoll, func() (bool, error) {
		return anySocket(proc, pid, func(s socket) bool { return s.state == stateListen && ports[s.port] })
	}
	if d, err := openDiag(proc, pid); err == nil {
		defer d.Close()
		if _, err := d.listensOn(ports); err == nil { // otherwise the kernel may lack tcp_diag
			first, listens = diagPoll, func() (bool, error) { return d.listensOn(ports) }
		}
	}
	poll(ctx, listenTimeout, first, func() bool {
		found, err := listens()
		return found || err != nil
	})
}

// AwaitAccepted waits until no connection to the container is half open or waits to be
// accepted. Many programs close their socket first when they are asked to stop, and that resets
// the connections that only the kernel has accepted. If the container is on the host's network,
// AwaitAccepted does not wait, because other processes listen there, too.
func AwaitAccepted(ctx context.Context, proc string, pid int) (accepted bool) {
	own, err := os.Readlink(filepath.Join(proc, "self/ns/net"))
	theirs, err2 := os.Readlink(filepath.Join(proc, strconv.Itoa(pid), "ns/net"))
	if err != nil || err2 != nil || own == theirs {
		return true
	}
	return poll(ctx, acceptTimeout, socketPoll, func() bool {
		found, err := anySocket(proc, pid, func(s socket) bool { return s.state == stateHalfOpen || s.state == stateListen && s.queue > 0 })
		return !found || err != nil
	})
}

// poll waits until ok returns true, for at most timeout. The interval grows by a quarter each
// time, because checks take longer when many containers start at the same time.
func poll(ctx context.Context, timeout, first time.Duration, ok func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for delay := first; !ok(); delay += delay / 4 {
		if !tick.Sleep(ctx, delay) {
			return false
		}
	}
	return true
}

// TCPPorts returns the TCP ports that a container exposes. c may be nil.
func TCPPorts(c *container.Config) map[uint16]bool {
	out := map[uint16]bool{}
	if c == nil {
		return out
	}
	for p := range c.ExposedPorts {
		if p.Proto() == "tcp" {
			out[p.Num()] = true
		}
	}
	return out
}

// socket is a row of a socket table.
type socket struct {
	state string
	port  uint16
	// queue is the number of connections that wait to be accepted, if the socket listens.
	queue uint64
}

// Socket states from the kernel's tcp_states.h.
const (
	stateHalfOpen = "03" // TCP_SYN_RECV, or TCP_NEW_SYN_RECV as it is shown
	stateListen   = "0A"
)

// anySocket reports whether a TCP socket in the network namespace of a process matches. It
// returns an error if the process has ended or is not visible from here.
func anySocket(proc string, pid int, match func(socket) bool) (bool, error) {
	for _, table := range []string{"tcp", "tcp6"} {
		f, err := os.Open(filepath.Join(proc, strconv.Itoa(pid), "net", table))
		if table == "tcp6" && os.IsNotExist(err) {
			break // a kernel without IPv6
		}
		if err != nil {
			return false, err
		}
		found, err := anyRow(f, match)
		f.Close()
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// anyRow reads a socket table in the format of proc_pid_net(5): "sl local_address rem_address
// st tx_queue:rx_queue ...". An address is written as hex digits, a colon and the port in hex.
func anyRow(table io.Reader, match func(socket) bool) (bool, error) {
	lines := bufio.NewScanner(table)
	for first := true; lines.Scan(); first = false {
		f := strings.Fields(lines.Text())
		if first && len(f) > 0 && f[0] == "sl" {
			continue
		}
		s, err := parseSocket(f)
		if err != nil {
			return false, err
		}
		if match(s) {
			return true, nil
		}
	}
	return false, lines.Err()
}

func parseSocket(f []string) (socket, error) {
	invalid := fmt.Errorf("invalid row in socket table: %q", strings.Join(f, " "))
	if len(f) < 5 {
		return socket{}, invalid
	}
	_, digits, _ := strings.Cut(f[1], ":")
	_, waiting, _ := strings.Cut(f[4], ":")
	port, err := strconv.ParseUint(digits, 16, 16)
	queue, err2 := strconv.ParseUint(waiting, 16, 64)
	if err != nil || err2 != nil {
		return socket{}, invalid
	}
	return socket{state: f[3], port: uint16(port), queue: queue}, nil
}
