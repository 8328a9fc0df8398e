// Package sockets opens the listeners of the API. [Open] returns the unix socket, and [TCP.Listen] opens TCP addresses.
//
// The unix socket's file outlives the daemon. A container that bind-mounts the socket holds the inode, not the path, so it could no longer
// connect if each daemon created a new file. A socket file cannot be bound again. Another process must therefore keep the socket open while
// no daemon runs, even after SIGKILL:
//
//   - If meshd.socket is installed, systemd holds the socket. It also starts the daemon for the first client.
//   - Otherwise a helper process holds it; see [Keep]. Containers would not need the helper if they mounted the whole directory, but
//     programs expect the file /var/run/docker.sock.
//
// Clients that connect while the daemon starts wait in the listen backlog. If the start fails, they get an error with the reason; see
// [Standby].
package sockets

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/user"
	"strconv"

	"github.com/coreos/go-systemd/v22/activation"
	"golang.org/x/sys/unix"
)

// Config configures the unix socket of the API.
type Config struct {
	Path string
	// Group is the name or the ID of a group that may use the socket, in addition to root. It is optional.
	Group  string
	Logger *slog.Logger
}

// mode gives access to the owner and the group.
const mode = 0o660

// Open returns the sockets of the API: the one at c.Path, and others that systemd passed.
func Open(c Config) ([]net.Listener, error) {
	out, err := inherited()
	if err != nil {
		return nil, err
	}
	for _, l := range out {
		if l.Addr().String() != c.Path {
			continue
		}
		if c.Group != "" { // otherwise the systemd unit sets the group
			if err := permit(c.Path, c.Group); err != nil {
				return nil, err
			}
		}
		// Containers may have mounted a keeper's file before the systemd unit was installed.
		if old, _, err := fetch(c.Path); err == nil {
			out = append(out, old)
		}
		return out, nil
	}
	l, err := keep(c)
	if err != nil {
		return nil, err
	}
	return append(out, l), nil
}

// inherited returns the sockets that systemd passed.
func inherited() ([]net.Listener, error) {
	var out []net.Listener
	for _, f := range activation.Files(true) {
		l, err := net.FileListener(f)
		if err != nil {
			return nil, fmt.Errorf("socket from systemd (meshd.socket): %w", err)
		}
		f.Close() // l has a copy
		if l.Addr().Network() != "unix" {
			return nil, fmt.Errorf("socket from systemd (meshd.socket): %s is not a unix socket; use --host for TCP addresses", l.Addr())
		}
		out = append(out, l)
	}
	return out, nil
}

// Listen opens a socket that only root and a group may use. It replaces the file at path, and the file is removed when the socket is
// closed. If group is empty, it is the group of the process.
func Listen(path, group string) (*net.UnixListener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("remove the old socket: %w", err)
	}
	l, err := net.ListenUnix("unix", unixAddr(path))
	if err != nil {
		return nil, fmt.Errorf("open the API's socket: %w", err)
	}
	if err := permit(path, group); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// permit sets the group and the mode of the socket's file.
func permit(path, group string) error {
	gid, err := groupID(group)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	err = unix.Stat(path, &st)
	if err == nil && int(st.Gid) != gid { // in a user namespace, chown may fail even for the process's own group
		err = os.Chown(path, -1, gid)
	}
	if err = cmp.Or(err, os.Chmod(path, mode)); err != nil {
		return fmt.Errorf("set the group of the API's socket: %w", err)
	}
	return nil
}

// groupID returns the ID of a group from its name or ID, or that of the process if group is empty.
func groupID(group string) (int, error) {
	if group == "" {
		return os.Getgid(), nil
	}
	if id, err := strconv.ParseUint(group, 10, 31); err == nil {
		return int(id), nil
	}
	g, err := user.LookupGroup(group)
	if err != nil {
		return 0, fmt.Errorf("group of the API's socket (--group): %w", err)
	}
	return strconv.Atoi(g.Gid)
}
