package sockets

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
)

// Viewers has the sockets for tasks that may only read. Each group of tasks, such as a stack, gets its own, with a keeper, when its first
// task comes to this node. A shared socket would have to tell its clients by their process IDs, which are reused.
type Viewers struct {
	// Dir has the sockets, each beside a file with the name of its group.
	Dir string
	// Serve serves a socket until ctx ends, and closes it.
	Serve  func(ctx context.Context, l net.Listener, group string) error
	Logger *slog.Logger

	mu      sync.Mutex
	open    map[string]bool
	serving sync.WaitGroup
}

// Open returns the path of a group's socket. If it is not served yet, it is from now until ctx ends. The name may be empty.
func (v *Viewers) Open(ctx context.Context, group string) (string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	path := filepath.Join(v.Dir, fmt.Sprintf("%.12x", sha256.Sum256([]byte(group)))) // a name may be any text, and a socket's path is short
	if v.open[group] || ctx.Err() != nil {
		return path, ctx.Err()
	}
	if err := os.MkdirAll(v.Dir, 0o700); err != nil {
		return "", err
	}
	if err := os.WriteFile(path+".stack", []byte(group), 0o600); err != nil {
		return "", err
	}
	l, err := keep(Config{Path: path, Logger: v.Logger})
	if err != nil {
		return "", err
	}
	if err := os.Chmod(path, 0o666); err != nil { // for any user in the container; the directory keeps those of the machine out
		return "", errors.Join(err, l.Close())
	}
	if v.open == nil {
		v.open = map[string]bool{}
	}
	v.open[group] = true
	v.serving.Go(func() { v.report(v.Serve(ctx, l, group)) })
	return path, nil
}

// Resume opens the sockets of an earlier daemon, which containers may have mounted.
func (v *Viewers) Resume(ctx context.Context) {
	files, _ := filepath.Glob(filepath.Join(v.Dir, "*.stack")) // the pattern is valid
	for _, file := range files {
		group, err := os.ReadFile(file)
		if err == nil {
			_, err = v.Open(ctx, string(group))
		}
		v.report(err)
	}
}

// Wait returns when no socket is served any more.
func (v *Viewers) Wait() { v.serving.Wait() }

func (v *Viewers) report(err error) {
	if err != nil {
		v.Logger.Error("cannot serve the API to tasks that may only read", "error", err)
	}
}
