package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"
)

// Two options of the engine keep a container from reading files of the host: userns-remap gives it other user and group IDs, and
// selinux-enabled confines it to files with its own label.

// idRange is a range of the host's user or group IDs.
type idRange struct{ first, count int }

// idMap lists the ranges that a container's IDs from 0 on are mapped to. It is nil without userns-remap.
type idMap []idRange

// onHost returns the host's ID for an ID in a container.
func (m idMap) onHost(id int) (int, error) {
	if m == nil {
		return id, nil
	}
	rest := id
	for _, r := range m {
		if rest < r.count {
			return r.first + rest, nil
		}
		rest -= r.count
	}
	return 0, fmt.Errorf("the ID %d is beyond the %d that the engine's userns-remap provides", id, id-rest)
}

// owners maps the owners of files in containers to those on the host.
type owners struct{ users, groups idMap }

func (o owners) onHost(uid, gid int) (int, int, error) {
	uid, uerr := o.users.onHost(uid)
	gid, gerr := o.groups.onHost(gid)
	return uid, gid, cmp.Or(uerr, gerr)
}

// owners returns the engine's mapping. Its API has none, but the name of its data directory consists of the IDs of the containers' root.
func (r *Runner) owners(ctx context.Context) (o owners, err error) {
	root, remapped, err := r.currentEngineRoot(ctx)
	if err != nil || !remapped {
		return o, err
	}
	uid, gid, _ := strings.Cut(filepath.Base(root), ".")
	if o.users, err = readIDMap(filepath.Join(r.subIDDir, "subuid"), uid); err == nil {
		o.groups, err = readIDMap(filepath.Join(r.subIDDir, "subgid"), gid)
	}
	return o, err
}

// readIDMap returns the ranges in a subuid(5) or subgid(5) file of the user that has a range from root on.
func readIDMap(path, root string) (idMap, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("the engine has userns-remap: %w", err)
	}
	byUser, user := map[string]idMap{}, ""
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) != 3 || strings.HasPrefix(line, "#") {
			continue
		}
		first, _ := strconv.Atoi(fields[1]) // the engine has checked both numbers
		count, _ := strconv.Atoi(fields[2])
		byUser[fields[0]] = append(byUser[fields[0]], idRange{first, count})
		if fields[1] == root {
			user = cmp.Or(user, fields[0])
		}
	}
	m := byUser[user]
	if m == nil {
		return nil, fmt.Errorf("the engine has userns-remap, but no range in %s starts at its root's ID %s", path, root)
	}
	if strconv.Itoa(m[0].first) != root { // older engines sort the ranges
		slices.SortFunc(m, func(a, b idRange) int { return cmp.Compare(a.first, b.first) })
	}
	return m, nil
}

// letRootIn lets the root of a remapped container, which mounts the files, pass through their directory. Other users still cannot.
func (o owners) letRootIn(dir string) error {
	if o.groups == nil {
		return nil
	}
	return errors.Join(os.Chmod(filepath.Dir(dir), 0o711), os.Chown(dir, 0, o.groups[0].first), os.Chmod(dir, 0o710))
}

// labelFiles gives the secrets and configs of a task the SELinux label of its container's mounts, as Docker does. No other container can
// read them. The engine chooses the label when it creates the container.
func (r *Runner) labelFiles(ctx context.Context, task, id string) error {
	dir, _ := r.filesDir(task)
	files, _ := os.ReadDir(dir) // a task without files has no directory
	if len(files) == 0 {
		return nil
	}
	c, err := r.engine().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil || c.Container.MountLabel == "" {
		return convertError(err)
	}
	for _, f := range files {
		err := unix.Lsetxattr(filepath.Join(dir, f.Name()), "security.selinux", []byte(c.Container.MountLabel), 0)
		if err != nil && !errors.Is(err, unix.ENOTSUP) { // a file system that is mounted with one label for all files
			return fmt.Errorf("set the SELinux label %s on secrets and configs: %w", c.Container.MountLabel, err)
		}
	}
	return nil
}
