package restic

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	runPrefix  = "run-"
	socketName = "socket"
)

// places are the paths that restic uses.
type places struct{ temp, cache, socket string }

// environment returns all variables of restic. Only root can read them, unlike its arguments.
func (p places) environment(password string) []string {
	return []string{
		"RESTIC_REPOSITORY=rest:http+unix://" + p.socket + ":/", "RESTIC_PASSWORD=" + password, "RESTIC_CACHE_DIR=" + p.cache,
		"RESTIC_PROGRESS_FPS=2", "TMPDIR=" + p.temp, "HOME=" + p.temp, "USER=root",
	}
}

// workspace is the temporary directory of one run, with the socket of its repository.
type workspace struct {
	places
	// lock is the directory. It is locked while it is in use.
	lock    *os.File
	server  *http.Server
	serving sync.WaitGroup
}

func openWorkspace(dir string, handler http.Handler) (*workspace, error) {
	if dir == "" {
		return nil, errors.New("it has no directory")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	// The path of a socket is limited to 107 bytes, so both ends reach it through /proc.
	w := &workspace{places: places{cache: filepath.Join(dir, "cache"), socket: "/proc/self/cwd/" + socketName}}
	w.server = &http.Server{Handler: handler, ConnState: w.track}
	if err := os.MkdirAll(w.cache, 0o700); err != nil {
		return nil, err
	}
	removeLeftovers(dir)
	trimCache(w.cache)
	if w.temp, err = os.MkdirTemp(dir, runPrefix); err != nil {
		return nil, err
	}
	if err := w.listen(); err != nil {
		w.close()
		return nil, err
	}
	return w, nil
}

func (w *workspace) listen() (err error) {
	if w.lock, err = lock(w.temp); err != nil {
		return err
	}
	listener, err := net.Listen("unix", fmt.Sprintf("/proc/self/fd/%d/%s", w.lock.Fd(), socketName))
	if err != nil {
		return err
	}
	w.serving.Go(func() { _ = w.server.Serve(listener) }) // ends with close
	return nil
}

func (w *workspace) track(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		w.serving.Add(1)
	case http.StateClosed, http.StateHijacked:
		w.serving.Done()
	default:
	}
}

// close waits for the handler, and removes the directory.
func (w *workspace) close() {
	w.server.Close()
	w.serving.Wait()
	os.RemoveAll(w.temp)
	w.lock.Close()
}

func lock(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, os.NewSyscallError("flock", err)
	}
	return f, nil
}

// removeLeftovers removes the workspaces of a meshd that was killed. It spares new ones, which may not be locked yet.
func removeLeftovers(dir string) {
	entries, _ := os.ReadDir(dir) // the next run tries again
	for _, e := range entries {
		if info, err := e.Info(); err != nil || !strings.HasPrefix(e.Name(), runPrefix) || time.Since(info.ModTime()) < time.Minute {
			continue
		}
		if f, err := lock(filepath.Join(dir, e.Name())); err == nil {
			os.RemoveAll(f.Name())
			f.Close()
		}
	}
}

// trimCache removes the cached snapshot files, except new ones that another run may be writing. Each backup adds one, and restic
// drops those of expired backups only when it lists all snapshots. It reads a missing one from the repository.
func trimCache(cache string) {
	files, _ := filepath.Glob(filepath.Join(cache, "*", "snapshots", "*", "*")) // the next run tries again
	for _, path := range files {
		if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()) > time.Minute {
			os.Remove(path)
		}
	}
}
