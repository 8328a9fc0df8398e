package disk_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

var loopDevices = flag.Bool("disk.loop", false, "use loop devices, which lose unsynced data in a power cut and can run full; needs root")

// useLoop moves a machine to a small disk of its own. After cut, the disk has only what had reached the device.
func (m *machine) useLoop() (cut func()) {
	dir := m.t.TempDir()
	sh := func(script string) {
		cmd := exec.Command("sh", "-ec", script, "sh", m.Engine.Root)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			m.t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	sh(`truncate -s 32M image; mkfs.ext4 -q image; mount -o loop,commit=300 image "$1"; mkdir "$1/volumes"; sync -f "$1"`)
	m.t.Cleanup(func() { sh(`umount "$1"`) })
	return func() { sh(`cp image cut; umount "$1"; mv cut image; mount -o loop,commit=300 image "$1"`) }
}

// dying is an engine that fails after some calls. The node asks for its root at nearly every step.
type dying struct {
	disk.Engine
	calls atomic.Int32
}

func (d *dying) DataRoot(ctx context.Context) (string, int, int, error) {
	if d.calls.Add(-1) < 0 {
		return "", 0, 0, errdefs.ErrUnavailable
	}
	return d.Engine.DataRoot(ctx)
}

// atEachStep runs a test until its order is no longer interrupted. crash gives the order, and restarts the machine after some steps.
func atEachStep(t *testing.T, test func(r *rig, crash func(order func() error))) {
	for step, done := int32(0), false; !done && !t.Failed(); step++ {
		done = true
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			r, cut := newRig(t), func() {}
			if *loopDevices {
				cut = r.b.useLoop()
			}
			test(r, func(order func() error) {
				engine := &dying{Engine: r.b.Engine}
				engine.calls.Store(step)
				r.b.Config.Engine = engine
				r.b.restart()
				done = !errdefs.IsUnavailable(order())
				cut()
				r.b.Config.Engine = r.b.Engine
				r.b.restart()
			})
		})
	}
}

// seed moves the volumes data and log to b.
func (r *rig) seed() {
	r.a.write("data", "old")
	r.a.write("log", "old")
	r.deliver(operation("op0", "a", "b", "data", "log"))
}

func TestPowerCutDuringInstall(t *testing.T) {
	atEachStep(t, func(r *rig, crash func(func() error)) {
		r.seed()
		op := operation("op1", "a", "b", "data", "log")
		r.a.write("data", "new")
		r.a.write("log", "new")
		must(r.t, errorOf(r.Copy(r.ctx, op, last, nil)))
		crash(func() error { return errorOf(r.Install(r.ctx, op, nil, nil)) })
		starts := func() bool {
			if r.b.start("data", true) != nil {
				return false
			}
			if data, log := read(r.b.Engine.Dir("data")), read(r.b.Engine.Dir("log")); data == "" || data != log {
				r.t.Fatalf("a task may start with %q and %q", data, log)
			}
			return true
		}
		starts()
		defer r.b.run()()
		eventually.True(r.t, "a task can start without the leader", starts)
		kept, err := r.Install(r.ctx, op, nil, nil)
		must(r.t, err)
		r.b.keeps(kept, "old", "old")
		r.b.has("data", "new")
		r.b.has("log", "new")
	})
}

func TestPowerCutWhileSettingAside(t *testing.T) {
	atEachStep(t, func(r *rig, crash func(func() error)) {
		r.seed()
		op := operation("op1", "b", "a", "data", "log")
		r.deliver(op)
		crash(func() error { return errorOf(r.SetAside(r.ctx, op, "b")) })
		if r.b.start("data", true) == nil {
			r.b.has("data", "old")
		}
		aside := r.setAside(op)
		if r.b.keeps(aside.Kept, "old", "old"); aside.Changed {
			r.t.Error("the old copies would never expire")
		}
		refused(r.t, "the old name", errorOf(r.b.Engine.InspectVolume(r.ctx, "log")), errdefs.ErrNotFound)
	})
}

func TestFullDisk(t *testing.T) {
	r := newRig(t)
	refused(t, "too much", r.b.Node.Fill(r.ctx, "op1", "data", disk.Size{Bytes: 1 << 62}, nil), errdefs.ErrResourceExhausted)
	refused(t, "install", errorOf(r.Install(r.ctx, operation("op1", "", "b", "data"), nil, nil)), errdefs.ErrFailedPrecondition)
	if !*loopDevices {
		return
	}
	r.b.useLoop()
	large := string(make([]byte, 40<<20))
	r.a.write("data", large)
	refused(t, "move", errorOf(r.Copy(r.ctx, operation("op2", "a", "b", "data"), last, nil)), errdefs.ErrResourceExhausted)
	refused(t, "unknown size", r.b.Node.Fill(r.ctx, "op3", "data", disk.Size{}, func(ctx context.Context, v disk.Volume) error {
		write(v.Dir, large)
		<-ctx.Done()
		return ctx.Err()
	}), errdefs.ErrResourceExhausted)
	r.b.fill("op3", "data", "fits")
}

func TestBoundDirectory(t *testing.T) {
	r, op, dir := newRig(t), operation("op1", "", "b", "data"), t.TempDir()
	specs := map[string]storage.VolumeSpec{"data": {Options: map[string]string{"type": "none", "o": "bind", "device": dir}}}
	write(dir, "old")
	os.Mkdir(filepath.Join(dir, "gone"), 0o700)
	r.b.fill("op1", "data", "new")
	r.b.Engine.SetUsers("data", storage.VolumeUser{Name: "by-hand", Running: true})
	refused(t, "install beside a container", errorOf(r.Install(r.ctx, op, specs, nil)), errdefs.ErrConflict)
	r.b.Engine.SetUsers("data")
	var last disk.Progress
	kept, err := r.Install(r.ctx, op, specs, func(p disk.Progress) { last = p })
	must(t, err)
	if want := (disk.Progress{Step: "filling the directory", Done: 3}); last != want {
		t.Errorf("the last progress is %v, want %v", last, want)
	}
	r.b.keeps(kept, "old")
	if entries, _ := os.ReadDir(dir); len(entries) != 1 || read(dir) != "new" {
		t.Errorf("want only the new file, got %v with %q", entries, read(dir))
	}
	aside := r.setAside(operation("op2", "b", "a", "data"))
	if v, err := r.b.Node.Open(r.ctx, aside.Kept[0].Name); v.Dir != dir || read(dir) != "new" {
		t.Errorf("want the untouched directory under a new name, got %v, %v", v, err)
	}
}

func TestDamagedJournal(t *testing.T) {
	r := newRig(t)
	r.b.write("data", "old")
	r.b.fill("op1", "data", "new")
	must(t, os.Truncate(r.b.Config.Journal, 10))
	r.b.restart()
	must(t, r.b.Node.Admit(r.ctx, nil, true))
	refused(t, "start", r.b.start("data", true), errdefs.ErrUnavailable)
	refused(t, "backup", errorOf(r.b.Node.Open(r.ctx, "data")), errdefs.ErrUnavailable)
	refused(t, "discard", errorOf(r.Discard(r.ctx, operation("op1", "", "b", "data"), "b")), errdefs.ErrUnavailable)
	must(t, os.Remove(r.b.Config.Journal))
	r.b.restart()
	must(t, r.b.start("data", true))
}

func TestBoundDirectoryWithoutAttributes(t *testing.T) {
	need.Root(t)
	r, dir := newRig(t), t.TempDir()
	if err := unix.Mount("ramfs", dir, "ramfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	write(dir, "old")
	r.b.Engine.CreateVolume(r.ctx, "data", storage.VolumeSpec{Options: map[string]string{"o": "bind", "device": dir}})
	must(t, r.b.Node.Fill(r.ctx, "op1", "data", disk.Size{}, func(_ context.Context, v disk.Volume) error {
		return unix.Setxattr(v.Dir, "trusted.a", []byte("b"), 0) // without files, since ramfs reports no free space
	}))
	must(t, os.WriteFile(filepath.Join(dir, "large"), make([]byte, 1<<16), 0o600))
	refused(t, "install", errorOf(r.Install(r.ctx, operation("op1", "", "b", "data"), nil, nil)), errdefs.ErrFailedPrecondition)
	must(t, r.b.start("data", true))
	if entries, _ := os.ReadDir(dir); len(entries) != 2 || read(dir) != "old" {
		t.Errorf("want only the former files, got %v with %q", entries, read(dir))
	}
}
