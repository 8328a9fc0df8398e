package disk_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/disk/disktest"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestOnlyTheMarkedVolumeIsUsed(t *testing.T) {
	bound := filepath.Join(t.TempDir(), "disk")
	must(t, os.Mkdir(bound, 0o755))
	for _, spec := range []storage.VolumeSpec{{}, {Options: map[string]string{"type": "none", "o": "bind", "device": bound}}} {
		m, ctx := disktest.New(t), t.Context()
		must(t, m.Engine.CreateVolume(ctx, "data", spec))
		want := m.Node.Mark(ctx, "data")
		start := func() error { return m.Node.Admit(ctx, []protocol.TaskVolume{{Name: "data", Mark: want}}, true) }
		v, err := m.Node.OpenMarked(ctx, "data", want)
		must(t, err)
		if files, _ := os.ReadDir(v.Dir); len(files) > 0 || m.Node.Mark(ctx, "data") != want {
			t.Errorf("the volume has the files %v, or its mark has changed", files)
		}

		unmounted := cmp.Or(spec.Options["device"], filepath.Dir(v.Dir))
		must(t, os.Rename(unmounted, unmounted+".away"))
		refused(t, "start without the volume", start(), errdefs.ErrUnavailable)
		must(t, os.MkdirAll(v.Dir, 0o755))
		m.Node.Mark(ctx, "data")
		refused(t, "start with a new volume", start(), errdefs.ErrUnavailable)
		refused(t, "backup of a new volume", errorOf(m.Node.OpenMarked(ctx, "data", want)), errdefs.ErrFailedPrecondition)

		must(t, os.RemoveAll(unmounted))
		must(t, os.Rename(unmounted+".away", unmounted))
		must(t, start())
		if got, err := m.Node.Report(ctx, []protocol.Volume{{Name: "data"}}); err != nil || got.Volumes[0].Mark != want {
			t.Errorf("report: %v, %v; want the mark %s", got, err, want)
		}
	}
}

func TestPowerCutEmptiesLastStamp(t *testing.T) {
	m, ctx, first := disktest.New(t), t.Context(), time.Now().UTC()
	must(t, m.Engine.CreateVolume(ctx, "data", storage.VolumeSpec{}))
	v, err := m.Node.OpenMarked(ctx, "data", m.Node.Mark(ctx, "data"))
	must(t, err)
	must(t, m.Node.Stamp(ctx, "data", first))
	for _, lost := range []time.Time{first.Add(time.Minute), first.Add(time.Hour)} {
		must(t, m.Node.Stamp(ctx, "data", lost))
		must(t, os.Truncate(filepath.Join(filepath.Dir(v.Dir), "meshd-written"), 0))
		if got, err := m.Node.Report(ctx, []protocol.Volume{{Name: "data"}}); err != nil || !got.Volumes[0].Written.Equal(first) {
			t.Errorf("report: %v, %v; want the stamp %v", got, err, first)
		}
	}
}

// mountShare mounts a network file system whose server is down.
func mountShare(t *testing.T, dir string) {
	t.Helper()
	mountFUSE(t, dir, "fuse.sshfs")
}

func mountFUSE(t *testing.T, dir, fsType string) {
	t.Helper()
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Mount("nas:/export", dir, fsType, 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd))
		must(t, unix.Close(fd))
	}
	if err != nil {
		t.Skip("needs root and FUSE:", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

func TestShareIsNotMounted(t *testing.T) {
	m, ctx, dir := disktest.New(t), t.Context(), t.TempDir()
	must(t, m.Engine.CreateVolume(ctx, "data", storage.VolumeSpec{Options: map[string]string{"type": "none", "o": "bind", "device": dir}}))
	start := func() error {
		defer m.Node.Mark(ctx, "data")
		return m.Node.Admit(ctx, []protocol.TaskVolume{{Name: "data"}}, true)
	}
	wantRemote := func(want bool) {
		t.Helper()
		if got, err := m.Node.Report(ctx, []protocol.Volume{{Name: "data"}}); err != nil || got.Volumes[0].Remote != want {
			t.Errorf("report: %+v, %v; want remote: %v", got, err, want)
		}
	}
	for range 2 {
		mountShare(t, dir)
		must(t, start())
		must(t, unix.Unmount(dir, unix.MNT_DETACH))
		refused(t, "start without the share", start(), errdefs.ErrUnavailable)
		wantRemote(true)
	}
	write(dir, "copied from the share")
	must(t, start())
	wantRemote(false)

	must(t, os.MkdirAll(filepath.Join(m.Engine.Root, "volumes", "data", "meshd-share", "unreadable"), 0o700))
	refused(t, "start with an unreadable note", start(), errdefs.ErrUnavailable)
	wantRemote(true)
}

func TestOnlyKnownSharesAreShared(t *testing.T) {
	for fsType, want := range map[string]bool{"fuse.sshfs": true, "fuse.mergerfs": false, "fuse.gocryptfs": false} {
		dir, home := t.TempDir(), t.TempDir()
		mountFUSE(t, dir, fsType)
		if got := storage.NetworkPath(dir, storage.WasShare(home)) != ""; got != want {
			t.Errorf("%s is shared: %v, want %v", fsType, got, want)
		}
		must(t, os.WriteFile(filepath.Join(home, "meshd-share"), []byte(dir), 0o600))
		if storage.NetworkPath(dir, storage.WasShare(home)) == "" {
			t.Errorf("%s is local, although an earlier version has used it as a share", fsType)
		}
	}
}

func TestShareOfAnotherNodeIsNotMounted(t *testing.T) {
	m, dir := disktest.New(t), t.TempDir()
	prepare := func() error {
		return m.Node.Admit(t.Context(), []protocol.TaskVolume{{Name: "data", Share: dir}}, false)
	}
	refused(t, "first task without the share", prepare(), errdefs.ErrUnavailable)
	mountShare(t, dir)
	must(t, prepare())
}

// The steps are those of an owner. The task must wait exactly while another directory without files stands for one that had some.
func TestDirectoryOfProject(t *testing.T) {
	for steps, waits := range map[string]bool{
		"replace": false, "remove": false, "fill replace": true, "fill remove": true, "fill replace fill": false, "fill empty": false,
		"fill replace fill empty": false, "fill replace fill replace": true, "fill empty replace": false,
		"fill replace fill reset": false, "fill reset replace": true, "fill replace release": false, "fill replace release replace": false,
		"mount fill unmount": true, "mount fill unmount release mount fill unmount": true,
	} {
		m, ctx, dir := disktest.New(t), t.Context(), filepath.Join(t.TempDir(), "data")
		spec := storage.VolumeSpec{
			Labels: map[string]string{label.Directory: "./data"}, Options: map[string]string{"type": "none", "o": "bind", "device": dir},
		}
		must(t, errors.Join(os.Mkdir(dir, 0o755), m.Engine.CreateVolume(ctx, "data", spec)))
		want := m.Node.Mark(ctx, "data")
		for i, step := range strings.Fields(steps) {
			away := fmt.Sprint(dir, i)
			switch step {
			case "fill":
				must(t, os.WriteFile(dir+"/rows", nil, 0o600))
			case "empty":
				must(t, os.Remove(dir+"/rows"))
			case "remove":
				must(t, os.Rename(dir, away))
			case "replace":
				must(t, errors.Join(os.Rename(dir, away), os.Mkdir(dir, 0o755)))
			case "mount":
				must(t, errors.Join(os.Rename(dir, dir+".bare"), os.Mkdir(dir, 0o755)))
			case "unmount":
				must(t, errors.Join(os.Rename(dir, away), os.Rename(dir+".bare", dir)))
			case "reset":
				must(t, errors.Join(m.Engine.RemoveVolume(ctx, "data"), m.Engine.CreateVolume(ctx, "data", spec)))
			case "release":
				want = m.Node.Mark(ctx, "data")
			}
			must(t, errorOf(m.Node.Report(ctx, []protocol.Volume{{Name: "data"}})))
		}
		if err := m.Node.Admit(ctx, []protocol.TaskVolume{{Name: "data", Mark: want}}, true); (err != nil) != waits {
			t.Errorf("after %q: got %v, want a wait: %v", steps, err, waits)
		}
	}
}

func TestDiskReturnsAfterAnInstall(t *testing.T) {
	m, ctx := disktest.New(t), t.Context()
	op := operation("op1", "", "b", "data")
	must(t, m.Node.Fill(ctx, op.ID, "data", disk.Size{}, func(context.Context, disk.Volume) error { return nil }))
	must(t, errorOf(m.Client.Install(ctx, op, nil, nil)))
	home := filepath.Dir(m.Engine.Dir("data"))
	must(t, os.Rename(home, home+".away"))
	must(t, errorOf(m.Client.Discard(ctx, op, "b")))
	must(t, os.Rename(home+".away", home))
	must(t, m.Node.Admit(ctx, []protocol.TaskVolume{{Name: "data", Mark: protocol.VolumeIDOfInstall(op.CreatedAt), Expected: true}}, true))
}
