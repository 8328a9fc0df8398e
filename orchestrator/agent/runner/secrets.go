package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/overlay/attach/mounted"
)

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

// setOwner sets the owner and the mode of the file. Empty IDs mean root, as in Swarm.
func (f *file) setOwner(uid, gid string, mode os.FileMode) error {
	for _, n := range []struct {
		text string
		to   *int
	}{{uid, &f.uid}, {gid, &f.gid}} {
		if n.text == "" {
			continue
		}
		v, err := strconv.ParseUint(n.text, 10, 31)
		if err != nil {
			return fmt.Errorf("owner %q is not a number", n.text)
		}
		*n.to = int(v)
	}
	f.mode = mode.Perm() | mode&(fs.ModeSetuid|fs.ModeSetgid|fs.ModeSticky)
	return nil
}

// targetPath returns the path of a file in the container.
func targetPath(name, dir string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(dir, name)
}

// addFiles writes the files for a task's secrets and configs, and adds their mounts to the
// plan.
func (r *Runner) addFiles(ctx context.Context, t agent.Task, p *plan) error {
	files, err := filesOf(t)
	if err != nil || len(files) == 0 {
		return err
	}
	o, err := r.owners(ctx)
	if err != nil {
		return err
	}
	mounts, err := r.writeFiles(t.Task.ID, files, o)
	if err != nil {
		return err
	}
	host := p.Create.HostConfig
	host.Mounts = append(slices.Clone(host.Mounts), mounts...)
	return nil
}

// writeFiles writes the files of a task into memory and returns their mounts.
func (r *Runner) writeFiles(taskID string, files []file, o owners) ([]mount.Mount, error) {
	dir, ok := r.filesDir(taskID)
	if !ok {
		return nil, fmt.Errorf("task ID %q is not valid as a directory name", taskID)
	}
	if err := r.ensureMemoryDir(); err != nil {
		return nil, fmt.Errorf("files of secrets and configs: %w", err)
	}
	size := 0
	for i, f := range files {
		size += len(f.data)
		if old, err := os.Stat(filepath.Join(dir, strconv.Itoa(i))); err == nil { // from an earlier attempt
			size -= int(old.Size())
		}
	}
	r.writing.Lock() // so that tasks that start together do not all use the same free space
	defer r.writing.Unlock()
	if slices.ContainsFunc(files, func(f file) bool { return f.mode&0o111 != 0 }) {
		if err := r.allowExec(); err != nil { // many files with such a mode are only read
			r.log.Warn("cannot make secrets and configs executable", "task", taskID, "error", err)
		}
	}
	if err := r.checkSpace(size); err != nil {
		return nil, fmt.Errorf("files of secrets and configs: %w", err)
	}
	if err := cmp.Or(os.MkdirAll(dir, 0o700), o.letRootIn(dir)); err != nil {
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
func (f file) write(path string, o owners) error {
	uid, gid, err := o.onHost(f.uid, f.gid)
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
func (r *Runner) filesDir(taskID string) (string, bool) {
	if taskID == "" || taskID == "." || taskID == ".." || filepath.Base(taskID) != taskID {
		return "", false
	}
	return filepath.Join(r.cfg.MemoryDir, taskID), true
}

// removeFiles removes all files of a task.
func (r *Runner) removeFiles(taskID string) error {
	dir, ok := r.filesDir(taskID)
	if !ok {
		return nil
	}
	for _, file := range []string{r.hostsLink(taskID), filepath.Join(r.cfg.TaskDir, taskID+".resolv.conf")} { // earlier versions wrote the latter
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("files of task %s: %w", taskID, err)
		}
	}
	return r.removeSecrets(dir)
}

// removeSecrets removes the secrets and configs of a task that has ended. Secrets must not
// outlive the task, even if its container remains.
func (r *Runner) removeSecrets(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("files of secrets and configs: %w", err)
	}
	return nil
}

// taskEnded removes the secrets and configs after a container has stopped.
func (r *Runner) taskEnded(taskID string) {
	dir, ok := r.filesDir(taskID)
	if !ok {
		return
	}
	if err := r.removeSecrets(dir); err != nil {
		r.log.Warn("cannot remove secrets of an exited task", "task", taskID, "error", err)
	}
}

// secretPending returns the error for a secret whose data has not arrived yet.
func secretPending(name string) error {
	return fmt.Errorf("secret %s has not arrived from a manager yet: %w", name, errdefs.ErrUnavailable)
}

// removeStaleFiles removes the files of tasks without a container. They remain if meshd was
// stopped before it could remove them.
func (r *Runner) removeStaleFiles(tasks map[string]bool) {
	for _, dir := range []string{r.cfg.MemoryDir, r.cfg.TaskDir} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			continue // there are no files
		}
		for _, e := range entries {
			task, _, _ := strings.Cut(e.Name(), ".")
			if tasks[task] {
				continue
			}
			if err := r.removeFiles(task); err != nil {
				r.log.Warn("cannot remove files of a task without a container", "task", task, "error", err)
			}
		}
	}
}
