// Package taskfiles writes the files that a task needs on its node, which are its secrets, its configs and a link to
// its hosts file.
//
// Each secret and config has its own mount, and stays in memory until the container stops. This package also expands
// their templates, because the node and the slot are known here.
package taskfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/nodeinfo"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/mounted"
)

// Store writes and removes the files of tasks. runner.Config explains the directories.
type Store struct {
	TaskDir, MemoryDir string
	Engine             *engine.Client
	Info               *nodeinfo.Describer
	Log                *slog.Logger

	// mounting is held while the file system in memory is created.
	mounting sync.Mutex
	// writing is held while the secrets and configs of a task are written.
	writing sync.Mutex
}

// Directories for targets of secrets and configs that are relative paths.
const (
	secretsDir = "/run/secrets"
	configsDir = "/"
)

// Managers add secrets and configs to the assignment of a task; see orchestrator/dispatcher/render.

// file is a secret or a config in the container of a task.
type file struct {
	target   string
	data     []byte
	uid, gid int
	mode     fs.FileMode
}

// filesOf returns the files for the secrets and configs of a task. An error of the class
// errdefs.ErrUnavailable means that the data of a secret has not arrived yet. It is not saved
// on disk, so managers send it again after a restart of the agent.
func filesOf(t agent.Task) ([]file, error) {
	spec := t.Task.Spec.ContainerSpec
	if spec == nil || len(spec.Secrets)+len(spec.Configs) == 0 {
		return nil, nil
	}
	p, err := payloadsOf(t)
	if err != nil {
		return nil, err
	}
	var out []file
	for _, ref := range spec.Secrets {
		if ref.File == nil {
			return nil, fmt.Errorf("secret %s has no target", ref.SecretName)
		}
		f, err := p.file(secretKey(ref.File.Name), secretsDir)
		if err != nil {
			return nil, err
		}
		if err := f.setOwner(ref.File.UID, ref.File.GID, ref.File.Mode); err != nil {
			return nil, fmt.Errorf("secret %s: %w", ref.SecretName, err)
		}
		out = append(out, f)
	}
	for _, ref := range spec.Configs {
		if ref.File == nil {
			return nil, fmt.Errorf("config %s: the type Runtime is not supported", ref.ConfigName)
		}
		f, err := p.file(configKey(ref.File.Name), configsDir)
		if err != nil {
			return nil, err
		}
		if err := f.setOwner(ref.File.UID, ref.File.GID, ref.File.Mode); err != nil {
			return nil, fmt.Errorf("config %s: %w", ref.ConfigName, err)
		}
		out = append(out, f)
	}
	return out, nil
}

// setOwner sets the owner and the mode of the file.
func (f *file) setOwner(uid, gid string, mode os.FileMode) (err error) {
	f.uid, f.gid, err = nodeinfo.ParseOwner(uid, gid)
	f.mode = mode.Perm() | mode&(fs.ModeSetuid|fs.ModeSetgid|fs.ModeSticky)
	return err
}

// targetPath returns the path of a file in the container.
func targetPath(name, dir string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(dir, name)
}

// Add writes the files for a task's secrets and configs, and adds their mounts to the
// plan.
func (s *Store) Add(ctx context.Context, t agent.Task, p *containerspec.Plan) error {
	files, err := filesOf(t)
	if err != nil || len(files) == 0 {
		return err
	}
	o, err := s.Info.Owners(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(p.Create.HostConfig.Mounts, makesCopyWritable) {
		if err := s.confine(t.Task.ID); err != nil {
			return err
		}
	}
	mounts, err := s.writeFiles(t.Task.ID, files, o)
	if err != nil {
		return err
	}
	host := p.Create.HostConfig
	host.Mounts = slices.Clone(host.Mounts)
	for _, m := range mounts {
		if host.Mounts, err = s.mountWritable(ctx, host.Mounts, m, t.Task.Labels[label.OneOff] != ""); err != nil {
			return err
		}
	}
	return nil
}

// Rewrite replaces the content of the secrets and configs that a container has mounted.
func (s *Store) Rewrite(ctx context.Context, t agent.Task) error {
	files, err := filesOf(t)
	if err != nil {
		return err
	}
	o, err := s.Info.Owners(ctx)
	if err != nil {
		return err
	}
	dir, _ := s.filesDir(t.Task.ID)
	if mounted, _ := os.ReadDir(dir); len(mounted) != len(files) { // the container would not see new ones
		return fmt.Errorf("files that the container has mounted are missing in %s", dir)
	}
	_, err = s.writeFiles(t.Task.ID, files, o)
	return err
}

// writeFiles writes the files of a task into memory and returns their mounts.
func (s *Store) writeFiles(taskID string, files []file, o nodeinfo.Owners) ([]mount.Mount, error) {
	dir, ok := s.filesDir(taskID)
	if !ok {
		return nil, fmt.Errorf("task ID %q is not valid as a directory name", taskID)
	}
	if err := s.ensureMemoryDir(); err != nil {
		return nil, fmt.Errorf("files of secrets and configs: %w", err)
	}
	size := 0
	for i, f := range files {
		size += len(f.data)
		if old, err := os.Stat(filepath.Join(dir, strconv.Itoa(i))); err == nil { // from an earlier attempt
			size -= int(old.Size())
		}
	}
	s.writing.Lock() // so that tasks that start together do not all use the same free space
	defer s.writing.Unlock()
	if slices.ContainsFunc(files, func(f file) bool { return f.mode&0o111 != 0 }) {
		if err := s.allowExec(); err != nil { // many files with such a mode are only read
			s.Log.Warn("cannot make secrets and configs executable", "task", taskID, "error", err)
		}
	}
	if err := s.checkSpace(size); err != nil {
		return nil, fmt.Errorf("files of secrets and configs: %w", err)
	}
	if err := cmp.Or(os.MkdirAll(dir, 0o700), o.LetRootIn(dir)); err != nil {
		return nil, fmt.Errorf("files of secrets and configs: %w", err)
	}
	var out []mount.Mount
	for i, f := range files {
		source := filepath.Join(dir, strconv.Itoa(i))
		if err := f.write(source, o); err != nil {
			return nil, fmt.Errorf("file for %s: %w", f.target, err)
		}
		out = append(out, mount.Mount{Type: mount.TypeBind, Source: source, Target: f.target, ReadOnly: true})
	}
	return out, nil
}

// write keeps the inode, because an existing container has mounted it.
func (f file) write(path string, o nodeinfo.Owners) error {
	uid, gid, err := o.OnHost(f.uid, f.gid)
	if err != nil {
		return err
	}
	if err := mounted.Write(path, f.data, 0o600); err != nil {
		return err
	}
	if err := os.Chown(path, uid, gid); err != nil {
		return err
	}
	return os.Chmod(path, f.mode)
}

// filesDir returns the directory for the files of a task. It returns false if the ID is not a
// plain file name. The ID may come from the label of any container, and must not lead to
// another directory.
func (s *Store) filesDir(taskID string) (string, bool) {
	if taskID == "" || taskID == "." || taskID == ".." || filepath.Base(taskID) != taskID {
		return "", false
	}
	return filepath.Join(s.MemoryDir, taskID), true
}

// Remove removes all files of a task.
func (s *Store) Remove(taskID string) error {
	dir, ok := s.filesDir(taskID)
	if !ok {
		return nil
	}
	for _, file := range []string{s.HostsLink(taskID), filepath.Join(s.TaskDir, taskID+".resolv.conf")} { // earlier versions wrote the latter
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("files of task %s: %w", taskID, err)
		}
	}
	if err := removeFiles(dir); err != nil {
		return fmt.Errorf("files of secrets and configs: %w", err)
	}
	return nil
}

// RemoveSecrets removes the secrets and configs after a container has stopped. They must not outlive the task, even if its
// container remains.
func (s *Store) RemoveSecrets(taskID string) {
	dir, ok := s.filesDir(taskID)
	if !ok {
		return
	}
	if err := removeFiles(dir); err != nil {
		s.Log.Warn("cannot remove secrets of an exited task", "task", taskID, "error", err)
	}
}

// RemoveStale removes the files of tasks without a container. They remain if meshd was
// stopped before it could remove them.
func (s *Store) RemoveStale(tasks map[string]bool) {
	for _, dir := range []string{s.MemoryDir, s.TaskDir} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			continue // there are no files
		}
		for _, e := range entries {
			task, _, _ := strings.Cut(e.Name(), ".")
			if tasks[task] {
				continue
			}
			if err := s.Remove(task); err != nil {
				s.Log.Warn("cannot remove files of a task without a container", "task", task, "error", err)
			}
		}
	}
}

// Label gives the secrets and configs of a task the SELinux label of its container's mounts, as Docker does. No other container can
// read them. The engine chooses the label when it creates the container.
func (s *Store) Label(ctx context.Context, task, id string) error {
	dir, _ := s.filesDir(task)
	files, _ := os.ReadDir(dir) // a task without files has no directory
	if len(files) == 0 {
		return nil
	}
	c, err := s.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil || c.Container.MountLabel == "" {
		return engine.Classify(err)
	}
	for _, f := range files {
		err := unix.Lsetxattr(filepath.Join(dir, f.Name()), "security.selinux", []byte(c.Container.MountLabel), 0)
		if err != nil && !errors.Is(err, unix.ENOTSUP) { // a file system that is mounted with one label for all files
			return fmt.Errorf("set the SELinux label %s on secrets and configs: %w", c.Container.MountLabel, err)
		}
	}
	return nil
}

// HostsLink returns the path of a link to the /etc/hosts of a task's container. The network
// driver needs a path before the engine has given the container its ID.
func (s *Store) HostsLink(taskID string) string {
	return filepath.Join(s.TaskDir, taskID+".hosts")
}

// LinkHosts creates the link at HostsLink. An earlier container of the task may have left one.
func (s *Store) LinkHosts(ctx context.Context, task, id string) error {
	root, _, err := s.Info.EngineRoot(ctx)
	if err != nil {
		return err
	}
	if err = os.MkdirAll(s.TaskDir, 0o755); err == nil {
		err = os.Remove(s.HostsLink(task))
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = os.Symlink(filepath.Join(root, "containers", id, "hosts"), s.HostsLink(task)) // the engine reports it only after a start
	}
	if err != nil {
		return fmt.Errorf("hosts file of the task: %w", err)
	}
	return nil
}
