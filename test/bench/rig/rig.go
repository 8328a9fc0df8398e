// Package rig runs a benchmark program. It starts its labs, each with a build of meshd or with Docker Swarm, and removes them at the end.
package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// Rig owns the labs of one run.
type Rig struct {
	// Image is the archive that the engines of all labs load.
	Image string

	labs, dirs []string
}

// Options describes a lab.
type Options struct {
	// Lab.Name is the lab's purpose, from which Up derives a unique name. Lab.Meshd is required.
	Lab lab.Options
	// Pull lets meshd look images up in their registry. Without it, meshd prefers the engine's images.
	Pull bool
	// Flags has further flags of meshd, by node.
	Flags map[string]string
}

// Up starts a lab and loads the image. The caller must call Close even after an error.
func (r *Rig) Up(ctx context.Context, o Options) (l *lab.Lab, err error) {
	o.Lab.Name, o.Lab.Progress = labname.Of(o.Lab.Name), os.Stderr
	o.Lab.Meshd, err = r.writeLauncher(o)
	if err != nil {
		return nil, err
	}
	if err := labname.Clear(ctx, o.Lab.Name); err != nil {
		return nil, err
	}
	r.labs = append(r.labs, o.Lab.Name)
	l, err = lab.Up(ctx, o.Lab)
	if err != nil {
		return nil, err
	}
	return l, l.Load(ctx, r.Image)
}

// writeLauncher writes a script that runs meshd with the flags of each node, and returns its path.
func (r *Rig) writeLauncher(o Options) (string, error) {
	meshd, err := filepath.Abs(o.Lab.Meshd)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(meshd); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("", "meshd-bench")
	if err != nil {
		return "", err
	}
	r.dirs = append(r.dirs, dir)
	script := []byte("#!/bin/sh\n")
	for node, flags := range o.Flags { // the paths in meshd's arguments contain the name of its node
		script = fmt.Appendf(script, "case \"$*\" in */%s/*) set -- \"$@\" %s;; esac\n", node, flags)
	}
	script = fmt.Appendf(script, `exec '%s' "$@"`, meshd)
	if !o.Pull {
		script = append(script, " --prefer-offline-images"...)
	}
	path := filepath.Join(dir, "meshd")
	return path, os.WriteFile(path, append(script, '\n'), 0o755)
}

// Close removes all labs, even if ctx is canceled.
func (r *Rig) Close(ctx context.Context) (err error) {
	for _, name := range slices.Backward(r.labs) {
		err = errors.Join(err, lab.Down(context.WithoutCancel(ctx), name, os.Stderr))
	}
	for _, dir := range r.dirs {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}
