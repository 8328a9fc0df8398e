// Package restic runs the program restic against a repository that an http.Handler serves.
//
// restic reaches the handler through a private unix socket, so it needs neither the network nor the keys of an object store. It has a low
// priority, and dies with meshd. For a backup or a restore, it sees no files of the machine except the volume (jail.go).
//
// As a separate program, it costs idle nodes no memory.
//
// restic was chosen for its REST protocol, with which the leader can give a node append-only access to one repository.
package restic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

const (
	// shipped is the name of the program in meshd's packages. It leaves the name restic to the distribution.
	shipped = "meshd-restic"
	// grace is how long an interrupted restic may take to remove its lock.
	grace = 3 * time.Second
	// maxOutput limits the result of Run, in bytes.
	maxOutput = 64 << 20
)

// Program says where restic is, and where it may keep files.
type Program struct {
	// Path is by default meshd-restic beside this program, or else restic in PATH.
	Path string
	// Dir is a private directory for the cache and for temporary files. It is created when it is needed.
	Dir string
}

// Repository is one repository of restic.
type Repository struct {
	// Handler serves restic's REST protocol, with paths such as /config.
	Handler  http.Handler
	Password string
}

// Run runs a command that touches no volume, such as check, with --json. It returns the output, also if there is an error.
func (p Program) Run(ctx context.Context, repo Repository, args ...string) ([]byte, error) {
	var out limitedBuffer
	err := p.run(ctx, repo, command{args: args, out: &out})
	return out.data.Bytes(), err
}

// command is one run of restic.
type command struct {
	args []string
	out  io.Writer
	// volume is the directory that restic sees as dataDir in a jail. Without it, there is no jail.
	volume string
	// restore lets restic write to the volume, and keeps it away from the cache of other runs.
	restore bool
	// urgent keeps the normal priority.
	urgent bool
}

func (p Program) run(ctx context.Context, repo Repository, c command) error {
	path, err := p.find(ctx)
	if err != nil {
		return err
	}
	work, err := openWorkspace(p.Dir, repo.Handler)
	if err != nil {
		return fmt.Errorf("prepare restic: %w", err)
	}
	defer work.close()

	var problems problems
	running, stop := context.WithCancel(ctx)
	defer stop()
	cmd := exec.CommandContext(running, path, append([]string{"--json", "--cleanup-cache"}, c.args...)...)
	cmd.Stdout, cmd.Stderr = c.out, &lines{each: func(line []byte) {
		if running.Err() != nil {
			return
		}
		// restic would go on to fail at the end, after a quarter of an hour for each pack if the target is down.
		if problems.add(line); c.restore && isError(line) {
			stop()
		}
	}}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, grace
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	err = onOwnThread(func() error {
		seen := work.places
		if c.volume != "" {
			if seen, err = jail(cmd, work, c); err != nil {
				return fmt.Errorf("confine to the volume: %w", err)
			}
		}
		cmd.Dir, cmd.Env = seen.temp, seen.environment(repo.Password)
		return runBehindTasks(cmd, c.urgent)
	})
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return problems.explain(err)
}

// find returns the absolute path of the program.
func (p Program) find(ctx context.Context) (string, error) {
	if p.Path != "" {
		return filepath.Abs(p.Path)
	}
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	beside := filepath.Join(filepath.Dir(self), shipped)
	if path, err := exec.LookPath(beside); err == nil {
		return path, nil
	}
	var major, minor int
	out, _ := exec.CommandContext(ctx, "restic", "version").Output() // without output, the version counts as too old
	if _, err := fmt.Sscanf(string(out), "restic %d.%d", &major, &minor); err != nil || major == 0 && minor < 18 {
		return "", fmt.Errorf(`%s is missing: run "make build" in meshd's source, or install its package, or restic 0.18 or later`, beside)
	}
	return exec.LookPath("restic")
}

type limitedBuffer struct{ data bytes.Buffer }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.data.Len()+len(p) > maxOutput {
		return 0, errors.New("too much output")
	}
	return b.data.Write(p)
}
