package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/nodeinfo"
	"github.com/meshd/meshd/orchestrator/label"
)

// OpenDirectories lets the user of a new container write to the empty volumes that stand for directories of a Compose project. With
// Compose, people prepare such a directory by hand, but a new volume belongs to root unless the image has its target.
func (st *Store) OpenDirectories(ctx context.Context, p containerspec.Plan, id string) error {
	var names []string
	for _, m := range p.Create.HostConfig.Mounts {
		if o := m.VolumeOptions; o != nil && o.Labels[label.Directory] != "" && o.DriverConfig == nil && !m.ReadOnly {
			names = append(names, m.Source)
		}
	}
	if len(names) == 0 {
		return nil
	}
	c, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return engine.Classify(err)
	}
	user, group, _ := strings.Cut(c.Container.Config.User, ":")
	o, err := st.Info.Owners(ctx)
	if err != nil || user == "" || user == "root" || user == "0" {
		return err
	}
	for _, m := range c.Container.Mounts {
		oneOff := p.Create.Config.Labels[label.OneOff] != "" // a command of another user must not take a volume from the replicas
		if m.Type == mount.TypeVolume && slices.Contains(names, m.Name) && (!oneOff || rootOwns(o, m.Source)) {
			if err := giveIfEmpty(o, m.Source, user, group); err != nil {
				return fmt.Errorf("give volume %s to the user %s: %w", m.Name, user, err)
			}
		}
	}
	return nil
}

// giveIfEmpty makes an empty directory writable for a user.
func giveIfEmpty(o nodeinfo.Owners, path, user, group string) error {
	dir, err := os.Open(path)
	if os.IsNotExist(err) { // meshd may run in a container without the volumes
		return nil
	} else if err != nil {
		return err
	}
	defer dir.Close()
	if _, err := dir.Readdirnames(1); !errors.Is(err, io.EOF) {
		return err
	}
	if uid, gid, err := nodeinfo.ParseOwner(user, group); err == nil {
		uid, gid, err := o.OnHost(uid, gid)
		if err != nil {
			return err
		}
		return dir.Chown(uid, gid)
	}
	// Only the image knows the ID for a name. If it has set an owner, that is likely the one.
	if !rootOwns(o, path) {
		return nil
	}
	return dir.Chmod(0o777)
}

// rootOwns reports whether a file belongs to the root of containers.
func rootOwns(o nodeinfo.Owners, path string) bool {
	root, _, rootErr := o.OnHost(0, 0)
	info, err := os.Stat(path)
	return rootErr == nil && err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == root
}

// CreateDirectory creates the source of a bind mount as the engine does, whatever the umask, unless the path exists.
func CreateDirectory(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cmp.Or(CreateDirectory(filepath.Dir(path)), os.MkdirAll(path, 0o755), os.Chmod(path, 0o755))
}
