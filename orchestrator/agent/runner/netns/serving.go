package netns

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// AwaitServing waits until a container accepts connections from others, or ctx ends. named are the ports that clients are known to use.
// known is false if it cannot see the sockets, or the container has ended.
func AwaitServing(ctx context.Context, c container.InspectResponse, named []uint16) (listens, known bool) {
	d, err := openDiag("/proc", c.State.Pid)
	if err != nil {
		return false, false
	}
	defer d.Close()
	exposed, began := slices.Collect(maps.Keys(TCPPorts(c.Config))), time.Now()
	for closed := began; sharesKernel.MatchString(c.HostConfig.Runtime); {
		all, err := d.Listeners()
		if _, gone := os.Stat(d.process); err != nil || gone != nil {
			break
		}
		likely, certain := serves(all, named, exposed)
		if !likely {
			closed = time.Now()
		}
		open := certain || likely && (c.State.Health != nil || time.Since(closed) > listenTimeout)
		if open && !postgresStarts(d.process) || !tick.Sleep(ctx, max(diagPoll, time.Since(began)/100)) {
			return likely, true
		}
	}
	return false, false
}

// serves judges whether a program has opened its ports. It need not use all that are named, or any that its image exposes.
func serves(all []sockdiag.Listener, named, exposed []uint16) (likely, certain bool) {
	all = slices.DeleteFunc(all, func(l sockdiag.Listener) bool { return l.Addr.Addr().IsLoopback() })
	open := func(port uint16) bool {
		return slices.ContainsFunc(all, func(l sockdiag.Listener) bool { return l.Addr.Port() == port })
	}
	if len(named) > 0 {
		return slices.ContainsFunc(named, open), !slices.ContainsFunc(named, func(port uint16) bool { return !open(port) })
	}
	return len(all) > 0, len(all) > 0 && len(exposed) == 0 || slices.ContainsFunc(exposed, open)
}

// Listens reports whether a container has a TCP socket that others can connect to.
func Listens(pid int) bool {
	yes, _ := listens(pid) // false after an error
	return yes
}

// Deaf reports whether a container is known to have no such socket.
func Deaf(pid int) bool {
	yes, err := listens(pid)
	return !yes && err == nil
}

func listens(pid int) (bool, error) {
	d, err := openDiag("/proc", pid)
	if err != nil {
		return false, err
	}
	defer d.Close()
	all, err := d.Listeners()
	likely, _ := serves(all, nil, nil)
	return likely, err
}

// HasClients reports whether others have TCP connections to the ports on which a container listens.
func HasClients(pid int) bool {
	d, err := openDiag("/proc", pid)
	if err != nil {
		return false
	}
	defer d.Close()
	ports, _ := d.Listeners() // none after an error
	all, _ := d.Sockets()
	return slices.ContainsFunc(all, func(s sockdiag.Socket) bool {
		return s.Protocol == unix.IPPROTO_TCP && s.Remote.Port() != 0 && !s.Finished && s.Remote.Addr() != s.Local.Addr() &&
			slices.ContainsFunc(ports, func(l sockdiag.Listener) bool { return l.Addr.Port() == s.Local.Port() })
	})
}

// Initializes reports whether a container has the official image of a database, whose script has not yet become the real server.
func Initializes(pid int) bool {
	root := fmt.Sprintf("/proc/%d/root", pid)
	if _, err := os.Lstat(root + "/docker-entrypoint-initdb.d"); err != nil {
		return false
	}
	files, _ := filepath.Glob(root + "/proc/[0-9]*/cmdline") // the pattern is valid
	return slices.ContainsFunc(files, func(file string) bool {
		args := slices.DeleteFunc(strings.Split(head(file), "\x00"), func(arg string) bool { return strings.HasPrefix(arg, "-") })
		return len(args) > 1 && strings.HasSuffix(args[0], "sh") && filepath.Base(args[1]) == "docker-entrypoint.sh"
	}) && !Listens(pid)
}

// postgresStarts reports whether a container has a PostgreSQL that listens, but still refuses clients. Like pg_ctl, it reads the status from
// the server's lock file. A connection would leave an error in the log, and the port is not known.
func postgresStarts(process string) bool {
	const statusLine = 7
	files, _ := filepath.Glob(process + "/root/proc/[0-9]*/cwd") // the pattern is valid
	return slices.ContainsFunc(files, func(dir string) bool {
		lines := strings.Split(head(dir+"/postmaster.pid"), "\n")
		return lines[0] == filepath.Base(filepath.Dir(dir)) && (len(lines) <= statusLine || !strings.HasPrefix(lines[statusLine], "ready"))
	})
}

// head returns the beginning of a regular file, or "". It does not open the pipes and devices that a container may put there.
func head(path string) string {
	handle, err := os.OpenFile(path, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return ""
	}
	defer handle.Close()
	if info, err := handle.Stat(); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", handle.Fd()), unix.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	text := make([]byte, 4096)
	n, _ := f.Read(text) // zero after an error
	return string(text[:n])
}
