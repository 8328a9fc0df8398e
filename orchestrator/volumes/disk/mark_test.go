package disk_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes/disk"
	"github.com/meshd/meshd/orchestrator/volumes/disk/disktest"
	"github.com/meshd/meshd/orchestrator/volumes/mark"
)

func TestOnlyTheMarkedVolumeIsUsed(t *testing.T) {
	bound := filepath.Join(t.TempDir(), "disk")
	must(t, os.Mkdir(bound, 0o755))
	for _, spec := range []disk.Spec{{}, {Options: map[string]string{"type": "none", "o": "bind", "device": bound}}} {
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

// mountShare mounts a network file system whose server is down.
func mountShare(t *testing.T, dir string) {
	t.Helper()
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Mount("nas:/export", dir, "fuse.sshfs", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd))
		must(t, unix.Close(fd))
	}
	if err != nil {
		t.Skip("needs root and FUSE:", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

func TestShareIsNotMounted(t *testing.T) {
	m, ctx, dir := disktest.New(t), t.Context(), t.TempDir()
	must(t, m.Engine.CreateVolume(ctx, "data", disk.Spec{Options: map[string]string{"type": "none", "o": "bind", "device": dir}}))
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

func TestDiskReturnsAfterAnInstall(t *testing.T) {
	m, ctx := disktest.New(t), t.Context()
	op := operation("op1", "", "b", "data")
	must(t, m.Node.Fill(ctx, op.ID, "data", disk.Size{}, func(context.Context, disk.Volume) error { return nil }))
	must(t, errorOf(m.Client.Install(ctx, op, nil, nil)))
	home := filepath.Dir(m.Engine.Dir("data"))
	must(t, os.Rename(home, home+".away"))
	must(t, errorOf(m.Client.Discard(ctx, op, "b")))
	must(t, os.Rename(home+".away", home))
	must(t, m.Node.Admit(ctx, []protocol.TaskVolume{{Name: "data", Mark: mark.OfInstall(op.CreatedAt), Expected: true}}, true))
}
