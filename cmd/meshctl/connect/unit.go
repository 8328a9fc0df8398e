package connect

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/report"
)

// unitWatch connects to a socket that systemd holds for meshd, where clients wait until a daemon answers. A daemon that fails says why
// (sockets.Standby), but not one that crashes or cannot be executed.
type unitWatch struct {
	socket string
	// interval is the pause between two looks at the unit while the socket is silent.
	interval time.Duration
	// output runs a program and returns what it prints, or nothing if it fails.
	output func(ctx context.Context, args ...string) string
}

// newUnitWatch returns a unitWatch for meshd's socket.
func newUnitWatch(socket string) unitWatch {
	return unitWatch{socket, 500 * time.Millisecond, func(ctx context.Context, args ...string) string {
		out, _ := exec.CommandContext(ctx, args[0], args[1:]...).Output()
		return string(out)
	}}
}

// Dial connects when a daemon answers. It returns an Error if the daemon fails again and again.
func (u unitWatch) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	var d net.Dialer
	probe, err := d.DialContext(ctx, "unix", u.socket)
	if err != nil {
		return nil, err
	}
	defer probe.Close()
	if err := u.await(ctx, probe); err != nil {
		return nil, err
	}
	return d.DialContext(ctx, "unix", u.socket)
}

// await waits for any reaction on a connection.
func (u unitWatch) await(ctx context.Context, conn net.Conn) error {
	// One restart is ordinary, for example after a kill.
	const hopeless = 2
	_, _ = io.WriteString(conn, "OPTIONS * HTTP/1.0\r\n\r\n") // Go's server answers that without a handler
	for before := -1; ctx.Err() == nil; {
		_ = conn.SetReadDeadline(time.Now().Add(u.interval))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		restarts, err := strconv.Atoi(strings.TrimSpace(u.output(ctx, "systemctl", "show", "--property=NRestarts", "--value", "meshd.service")))
		switch {
		case err != nil: // no systemd
		case before < 0 || restarts < before: // "systemctl restart" resets the number
			before = restarts
		case restarts >= before+hopeless:
			return Error{report.Failed + lastFailure(u.output(ctx, "journalctl", "--unit=meshd.service", "--lines=2000", "--output=cat", "--quiet")) + "\nSee journalctl -u meshd"}
		}
	}
	return ctx.Err()
}

// lastFailure returns the lines of the unit's log that say why its last run has ended.
func lastFailure(log string) string {
	const enough = 4
	run, _, failed := strings.CutLast(log, "\nmeshd.service: Failed with result")
	if !failed {
		return "systemd restarts it again and again"
	}
	if start := strings.LastIndex(run, "\nStarting "); start >= 0 {
		_, run, _ = strings.Cut(run[start+1:], "\n")
	}
	lines := strings.Split(run, "\n")
	// The stack traces that follow these lines would hide them.
	if i := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, "panic: ") || strings.HasPrefix(l, "fatal error: ") }); i >= 0 {
		return lines[i]
	}
	return strings.Join(lines[max(0, len(lines)-enough):], "\n")
}
