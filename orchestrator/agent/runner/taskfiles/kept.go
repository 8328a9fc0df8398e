package taskfiles

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/mounted"
)

// A file that a project mounts without :ro is kept in a volume, and the secret or config only gives it its first content, and each edit.
//
// Tasks can put links and devices into the volume. So the file is mounted and written through a hard link beside the volume's directory,
// which they cannot replace.
const (
	keptFile = "file"
	keptLink = "meshd-file"
	// sentDir has the secret or config itself in the container, so that the mounts say all that LinkKept needs.
	sentDir = "/dev/.mesh-sent"
)

// mountWritable adds the mount of a secret or config to those of a container, and applies label.WritableFiles. A one-off command
// only reads an edit that is not deployed, because the replica has the kept file open.
func (s *Store) mountWritable(ctx context.Context, all []mount.Mount, file mount.Mount, oneOff bool) ([]mount.Mount, error) {
	i := slices.IndexFunc(all, func(m mount.Mount) bool { return m.Target == label.WritableFiles+file.Target })
	if i < 0 || all[i].Type != mount.TypeVolume {
		file.ReadOnly = i < 0
		return append(all, file), nil
	}
	labels := cmp.Or(all[i].VolumeOptions, &mount.VolumeOptions{}).Labels
	created, err := s.Engine.API().VolumeCreate(ctx, client.VolumeCreateOptions{Name: all[i].Source, Driver: "local", Labels: labels})
	if err != nil {
		return nil, engine.Classify(err)
	}
	data, err := os.ReadFile(file.Source)
	if dir := created.Volume.Mountpoint; err != nil || oneOff && len(receiptsIn(dir)) > 0 && !slices.Contains(receiptsIn(dir), receiptFor(dir, data)) {
		return append(all, file), err
	}
	kept := mount.Mount{Type: mount.TypeBind, Source: filepath.Join(created.Volume.Mountpoint, "..", keptLink), Target: file.Target, ReadOnly: all[i].ReadOnly}
	if err = createFile(kept.Source, nil); errors.Is(err, fs.ErrNotExist) { // meshd may run in a container without the volumes
		return append(all, file), nil
	}
	file.Target = sentDir + file.Target
	return append(all, file, kept), err
}

// makesCopyWritable reports whether a mount lets a task write to its own copy of a file.
func makesCopyWritable(m mount.Mount) bool {
	return m.Type != mount.TypeVolume && strings.HasPrefix(m.Target, label.WritableFiles)
}

// createFile creates a file unless its name is taken.
func createFile(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	_, err = f.Write(data)
	return cmp.Or(err, f.Sync(), f.Close())
}

// LinkKept prepares the kept files of a container right before its start. Until then, a move or a restore may replace their volumes.
func (s *Store) LinkKept(mounts []container.MountPoint) error {
	for _, sent := range mounts {
		target, kept := strings.CutPrefix(sent.Destination, sentDir)
		i := slices.IndexFunc(mounts, func(m container.MountPoint) bool {
			return m.Driver == "local" && m.Destination == label.WritableFiles+target
		})
		if !kept || i < 0 || !strings.HasPrefix(sent.Source, s.MemoryDir+"/") {
			continue
		}
		if err := s.keep(sent.Source, mounts[i].Source); err != nil {
			return fmt.Errorf("keep %s in volume %s: %w", target, mounts[i].Name, err)
		}
	}
	return nil
}

// keep links the file in a volume's directory, and gives it the content of the file sent if that is new.
func (s *Store) keep(sent, dir string) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	link := filepath.Join(dir, "..", keptLink)
	data, err := os.ReadFile(sent)
	if err = cmp.Or(err, linkRegular(filepath.Join(dir, keptFile), link)); err != nil {
		return err
	}
	receipts := receiptsIn(dir)
	if slices.Contains(receipts, receiptFor(dir, data)) {
		return nil
	}
	former, err := mounted.Read(link, maxPayloads)
	if len(former) == maxPayloads {
		err = errors.New("the project's file has changed, and would replace what the service has written: undo that change, or remove the volume")
	} else if len(former) > 0 && !slices.Contains(receipts, receiptFor(dir, former)) {
		err = createFile(dir+"/before-"+time.Now().UTC().Format("20060102-150405.000"), former)
	}
	if err != nil {
		return err
	}
	if err := overwrite(link, sent, data); err != nil {
		return err
	}
	for _, old := range receipts {
		err = cmp.Or(err, os.Remove(old))
	}
	return cmp.Or(err, createFile(receiptFor(dir, data), nil), durable.SyncDir(dir))
}

// receiptFor returns the empty file which says that a volume has got this content.
func receiptFor(dir string, data []byte) string {
	return fmt.Sprintf("%s/sent-%x", dir, sha256.Sum256(data))
}

func receiptsIn(dir string) []string {
	files, _ := filepath.Glob(dir + "/sent-*") // the pattern is valid
	return files
}

// linkRegular makes link a further name of a regular file, which it creates if necessary.
func linkRegular(file, link string) error {
	next := link + ".new"
	defer os.Remove(next)
	if err := cmp.Or(createFile(file, nil), os.RemoveAll(next), os.Link(file, next)); err != nil {
		return err
	}
	if info, err := os.Lstat(next); err != nil || !info.Mode().IsRegular() {
		return cmp.Or(err, errors.New("it is not a regular file"))
	}
	return os.Rename(next, link)
}

// overwrite writes a file in place, with the owner and the permissions of another.
func overwrite(file, like string, data []byte) error {
	var stat syscall.Stat_t
	if err := syscall.Stat(like, &stat); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return cmp.Or(err, f.Chown(int(stat.Uid), int(stat.Gid)), f.Chmod(fs.FileMode(stat.Mode).Perm()), f.Sync(), f.Close())
}
