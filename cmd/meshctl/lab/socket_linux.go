package lab

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/tick"
)

const dockerSocket = "/run/docker.sock"

// openDockerSocket gives Docker's usual socket to meshd, as "meshctl setup" does. An engine in a swarm keeps it.
func (f *processTable) openDockerSocket(lab, node string) error {
	r, err := readRecord(lab)
	if err != nil {
		return err
	}
	if r.EngineSwarm {
		return os.Symlink(engineSocket(lab, node), dockerSocket)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: dockerSocket})
	if err != nil {
		return err
	}
	l.SetUnlinkOnClose(false)
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		return err
	}
	go f.activate(lab, node, socket) // ends with the process
	return nil
}

// activate starts the program for the socket whenever a client waits, as meshd-docker.socket does (sd_listen_fds(3)).
func (f *processTable) activate(lab, node string, socket *os.File) {
	const name, pause = "docker-socket", 200 * time.Millisecond
	for fd := int32(socket.Fd()); ; tick.Sleep(context.Background(), pause) {
		if _, err := unix.Poll([]unix.PollFd{{Fd: fd, Events: unix.POLLIN}}, -1); err != nil {
			continue
		}
		f.mu.Lock()
		program := f.meshdProgramLocked(lab, node)
		err := f.startLocked(request{
			Name: name, Env: append(daemonEnv(), "LISTEN_FDS=1"), Log: filepath.Join(runDir(lab, node), name+".log"),
			Argv: []string{"/bin/sh", "-c", `LISTEN_PID=$$ exec "$@"`, name, program, name, "--engine", engineSocket(lab, node)},
		}, []*os.File{socket})
		f.mu.Unlock()
		if err != nil {
			fmt.Fprintf(os.Stderr, "serve %s: %v\n", dockerSocket, err)
		}
	}
}

// meshdProgramLocked prefers the program that runs, since that of the lab may be a script which adds flags.
func (f *processTable) meshdProgramLocked(lab, node string) string {
	if pid, runs := f.children[Meshd]; runs {
		return fmt.Sprintf("/proc/%d/exe", pid)
	}
	r, _ := readRecord(lab) // without it, the start fails and says so
	n, _ := r.node(node)
	return cmp.Or(n.Meshd, r.Meshd)
}
