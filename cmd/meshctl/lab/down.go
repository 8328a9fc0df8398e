package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// Down removes a lab and all its remains. It returns nil if there is no such lab.
func Down(ctx context.Context, name string, progress io.Writer) error {
	if err := checkName(name); err != nil {
		return err
	}
	l := &Lab{name: name, progress: progress}
	r, err := readRecord(name)
	if err != nil && !errors.Is(err, ErrNotExist) {
		return err
	}
	if err == nil {
		if err := l.removeProcesses(ctx, r); err != nil {
			return err
		}
	}
	dirs := []string{filepath.Join(runRoot, name), filepath.Join(stateRoot, name)}
	for _, dir := range dirs {
		if err := removeDir(dir); err != nil {
			return err
		}
	}
	for _, dir := range []string{runRoot, stateRoot} {
		os.Remove(dir) // fails if the directory is not empty
	}
	l.logf("lab %s: removed", name)
	return nil
}

// removeProcesses kills all processes, and removes the namespaces and cgroups.
func (l *Lab) removeProcesses(ctx context.Context, r record) error {
	ctx, cancel := withTimeout(ctx, 2*killTimeout)
	defer cancel()
	var group errgroup.Group
	if r.Boot == bootID() {
		group.Go(func() error { return r.Gateway.kill(ctx, labCgroup(l.name)) })
		for _, n := range r.Nodes {
			group.Go(func() error { return n.Init.kill(ctx, l.Cgroup(n.Name)) })
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	var paths []string
	for _, name := range r.namespaces() {
		paths = append(paths, netnsPath(l.name, name))
	}
	if err := killIn(ctx, paths, labCgroup(l.name)); err != nil {
		return err
	}
	for _, name := range r.namespaces() {
		if err := delNetns(netnsName(l.name, name)); err != nil {
			return err
		}
	}
	return removeCgroups(ctx, labCgroup(l.name))
}

// removeDir removes a directory. It first unmounts everything below, so that it does not delete
// files of other file systems.
func removeDir(dir string) error {
	raw, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	mounts := parseMountinfo(string(raw))
	for _, m := range slices.Backward(mounts) { // later mounts may be on top of earlier ones
		if target := m.target; target == dir || strings.HasPrefix(target, dir+"/") {
			if err := unmount(target); err != nil {
				return fmt.Errorf("unmount %s: %w", target, err)
			}
		}
	}
	return os.RemoveAll(dir)
}
