package snapshots

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/meshd/features/backups/restic/restictest"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/mirror"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
)

func (r *rig) describe(dir string) string {
	var out strings.Builder
	r.must(mirror.Walk(r.t.Context(), dir, mirror.Shift{}, func(f *mirror.File) (err error) {
		e, sum := f.Entry, sha256.New()
		if e.Atime = (time.Time{}); e.Mode&unix.S_IFMT == unix.S_IFREG && e.Link == "" {
			_, err = io.Copy(sum, io.NewSectionReader(f, 0, e.Size))
		}
		fmt.Fprintf(&out, "%#v %x\n", e, sum.Sum(nil))
		return err
	}))
	return out.String()
}

func TestExact(t *testing.T) {
	r := newRig(t)
	at := func(name string) string { return r.path("a", name) }
	r.write("a", "text")
	r.must(errors.Join(
		os.Link(at("f"), at("hard")), os.Symlink("/etc/\xff", at("odd\n\xfe*")), unix.Mkfifo(at("fifo"), 0o640), os.Mkdir(at("empty"), 0),
		unix.Mknod(at("null"), unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))), os.WriteFile(at("sparse"), nil, 0o600), os.Truncate(at("sparse"), 8<<20),
		os.Chown(at("f"), 7, 8), unix.Chmod(at("f"), 0o6755), unix.Setxattr(at("f"), "trusted.a", []byte{0, 255}, 0),
		os.Chown(at("."), 70, 71), unix.Chmod(at("."), 0o2750), unix.Setxattr(at("."), "trusted.root", []byte("x"), 0),
	))
	for _, mode := range []Mode{Live, Stop} { // without and with a local copy
		r.must(r.backUp(Backup{Mode: mode}, "a", "b"))
		for _, name := range []string{"a", "b"} {
			dir, err := r.restore(name)
			r.must(err)
			if got, want := r.describe(dir), r.describe(r.Engine.Dir(name)); got != want {
				t.Errorf("%s: got\n%swant\n%s", mode, got, want)
			}
		}
	}
}

func TestRestoreLeavesLabelsToTheHost(t *testing.T) {
	r := newRig(t)
	const name, label = "security.selinux", "system_u:object_r:container_file_t:s0\x00"
	r.write("a", "text")
	r.must(r.backUp(Backup{Mode: Live}, "a"))
	dir := t.TempDir()
	r.must(unix.Setxattr(dir, name, []byte(label), 0))
	repo := restic.Repository{Handler: r, Password: "test"}
	r.must(restictest.Program(t).Restore(t.Context(), repo, r.volume("a").Snapshot, dir, func(int64, int64) {}))
	if _, err := unix.Getxattr(dir, name, nil); err != nil {
		t.Errorf("the restore has removed the label: %v", err)
	}
}

func TestRenewed(t *testing.T) {
	r := newRig(t)
	for i := range manyFiles {
		r.must(errors.Join(os.WriteFile(r.path("a", fmt.Sprint(i)), nil, 0o600), os.WriteFile(r.path("b", fmt.Sprint(i)), nil, 0o600)))
	}
	r.must(os.Chtimes(r.path("b", "7"), time.Time{}, time.Now().Add(-2*time.Hour)))
	a, b := r.volume("a"), r.volume("b")
	a.Age, b.Age = time.Hour, time.Hour
	if r.must(r.backUp(Backup{Mode: Live, Volumes: []Volume{a, b}})); !slices.Equal(r.last.Renewed, []string{"a"}) {
		t.Errorf("%v count as renewed, want a", r.last.Renewed)
	}
}

func TestIdleVolumeNeedsNoPause(t *testing.T) {
	r := newRig(t)
	r.write("a", "1")
	r.settle()
	r.must(r.backUp(Backup{Mode: Pause}, "a"))
	if r.expect("a", "1"); r.runs.Load() != 1 || len(r.pauses) != 0 {
		t.Errorf("%d runs and %d pauses, want one run", r.runs.Load(), len(r.pauses))
	}
}

func TestVolumesAreFromOneMoment(t *testing.T) {
	r := newRig(t)
	db := storage.VolumeUser{ID: "db", Running: true, Writes: true}
	r.Engine.SetUsers("a", db, storage.VolumeUser{ID: "reader", Running: true}, storage.VolumeUser{ID: "exited", Writes: true})
	r.Engine.SetUsers("b", db, storage.VolumeUser{ID: "other", Running: true, Writes: true})
	write := func(text string) func() { return func() { r.write("a", text); r.write("b", text) } }
	r.onRun, r.onPause, r.onResume = write("1"), write("2"), write("3")
	r.must(r.backUp(Backup{Mode: Pause}, "a", "b"))
	r.expect("a", "2")
	r.expect("b", "2")
	if fmt.Sprint(r.pauses) != "[[db other]]" || r.pausedRuns.Load() != 0 {
		t.Errorf("pauses %v with %d runs of restic, want one of all writers without restic", r.pauses, r.pausedRuns.Load())
	}
}

// Only the first write to a mapped page changes the file's times.
func TestMappedFile(t *testing.T) {
	r := newRig(t)
	r.enlarge()
	r.write("a", "0")
	f, err := os.OpenFile(r.path("a", "f"), os.O_RDWR, 0)
	r.must(err)
	defer f.Close()
	page, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_WRITE, unix.MAP_SHARED)
	r.must(err)
	defer unix.Munmap(page)
	r.settle()
	r.onRun = func() {
		if len(r.pauses) == 0 {
			page[0] = '1'
		}
	}
	r.onPause, r.onResume = func() { page[0] = '2' }, func() { page[0] = '3' }
	r.must(r.backUp(Backup{Mode: Pause}, "a"))
	if r.expect("a", "2"); r.pausedRuns.Load() != 1 {
		t.Error("restic should have taken the last pass itself")
	}
	r.must(r.backUp(Backup{Mode: Live}, "a"))
	r.expect("a", "3")
}

func TestWriterThatIsNotPaused(t *testing.T) {
	r := newRig(t)
	r.enlarge()
	r.onSnapshot = func() { r.write("a", "1") }
	if err := r.backUp(Backup{Mode: Pause}, "a"); err == nil || !strings.Contains(err.Error(), "during the last pass") {
		t.Errorf("got %v", err)
	}
}

func TestStop(t *testing.T) {
	r := newRig(t)
	bound := storage.VolumeUser{ID: "bound", TaskID: "2", Running: true, Writes: true, Bound: true}
	r.Engine.SetUsers("a", storage.VolumeUser{ID: "db", TaskID: "1", Running: true, Writes: true}, bound)
	var steps []string
	r.onStep = func(step string) {
		if slices.Contains(steps, step) {
			return
		}
		switch steps = append(steps, step); step {
		case StepHold:
			r.write("a", "stopped")
			r.Engine.SetUsers("a", bound)
		case StepUpload:
			r.write("a", "started")
		}
	}
	r.must(r.backUp(Backup{Mode: Stop}, "a"))
	if r.expect("a", "stopped"); fmt.Sprint(r.pauses) != "[[bound]]" || !slices.Contains(steps, StepUpload) {
		t.Errorf("pauses %v, steps %q", r.pauses, steps)
	}
}

func TestFullDisk(t *testing.T) {
	r := newRig(t)
	r.must(unix.Mount("test", r.Engine.Root, "tmpfs", 0, "size=1m"))
	defer unix.Unmount(r.Engine.Root, unix.MNT_DETACH)
	r.must(errors.Join(os.MkdirAll(r.Engine.Dir("a"), 0o700), os.WriteFile(r.path("a", "large"), make([]byte, 600<<10), 0o600)))
	r.onPause, r.onResume = func() { r.write("a", "1") }, func() { r.write("a", "2") }
	r.must(r.backUp(Backup{Mode: Pause}, "a"))
	if r.runs.Load() < 2 || r.pausedRuns.Load() != 1 {
		t.Errorf("%d runs, %d in the pause; want one before it and one in it", r.runs.Load(), r.pausedRuns.Load())
	}
	if _, err := r.restore("a"); err == nil || !strings.Contains(err.Error(), "not enough disk space") {
		t.Errorf("restore: %v", err)
	}
	r.must(os.Remove(r.path("a", "large")))
	r.expect("a", "1")
}

func TestOtherUserNamespace(t *testing.T) {
	r := newRig(t)
	r.root.Store(100000)
	r.must(os.Chown(r.Engine.Dir("a"), 100007, 100008))
	r.must(r.backUp(Backup{Mode: Live}, "a"))
	r.root.Store(200000)
	dir, err := r.restore("a")
	var s unix.Stat_t
	if r.must(errors.Join(err, unix.Stat(dir, &s))); s.Uid != 200007 || s.Gid != 200008 {
		t.Errorf("the owner is %d:%d", s.Uid, s.Gid)
	}
}

func TestBefore(t *testing.T) {
	r := newRig(t)
	if err := r.backUp(Backup{Mode: Live, Before: "missing/f"}, "a"); err == nil || r.runs.Load() != 0 {
		t.Errorf("a failed command gave %v and %d runs", err, r.runs.Load())
	}
	r.must(r.backUp(Backup{Mode: Live, Before: "f"}, "a"))
	r.expect("a", "dump")
}

func TestBeforeHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := Node{Exec: func(ctx context.Context, _, _ string) error { <-ctx.Done(); return ctx.Err() }}
		if _, err := n.backUp(t.Context(), Backup{Mode: Live, Before: "x"}, func(disk.Progress) {}); !strings.Contains(fmt.Sprint(err), "has not ended") {
			t.Errorf("got %v", err)
		}
	})
}

func TestUnreadableFile(t *testing.T) {
	r := newRig(t)
	root, err := os.OpenRoot(r.Engine.Dir("a"))
	r.must(err)
	defer root.Close()
	r.must(root.MkdirAll(strings.Repeat(strings.Repeat("x", 250)+"/", 17), 0o700))
	if err := r.backUp(Backup{Mode: Pause}, "a"); err == nil || !strings.Contains(err.Error(), "too long") {
		t.Errorf("got %v", err)
	}
}

func TestDamagedRepository(t *testing.T) {
	r := newRig(t)
	r.write("a", "1")
	r.must(r.backUp(Backup{Mode: Live}, "a"))
	r.last.Snapshots["a"] = Snapshot{ID: strings.Repeat("ab", 32)}
	r.must(r.backUp(Backup{Mode: Live}, "a")) // although its parent is lost
	packs, _ := filepath.Glob(r.folder + "/data/*")
	for _, pack := range packs {
		data, _ := os.ReadFile(pack)
		data[20]++
		os.WriteFile(pack, data, 0o600)
	}
	if _, err := r.restore("a"); err == nil {
		t.Error("damaged data was restored")
	}
}

func TestRestoreContinues(t *testing.T) {
	r := newRig(t)
	r.write("a", "first")
	r.must(os.Link(r.path("a", "f"), r.path("a", "hard")))
	r.must(r.backUp(Backup{Mode: Live}, "a"))
	first, _ := filepath.Glob(r.folder + "/data/*")
	r.must(errors.Join(os.WriteFile(r.path("a", "sparse"), []byte("second"), 0o600), os.Truncate(r.path("a", "sparse"), 8<<20)))
	r.must(r.backUp(Backup{Mode: Live}, "a"))

	var dir string
	r.Node.Resume(t.Context(), "op", "a", disk.Size{}, func(_ context.Context, v disk.Volume) error {
		dir = v.Dir
		r.must(errors.Join(
			os.WriteFile(dir+"/f", []byte("first"), 0o600), os.WriteFile(dir+"/sparse", []byte("wrong"), 0o600), os.Truncate(dir+"/sparse", 8<<20),
		))
		return context.Canceled
	})
	for _, pack := range first { // the node has their data
		r.must(os.Remove(pack))
	}
	r.must(Restore(t.Context(), r.Client, "node", "op", r.volume("a"), nil))
	r.must(os.RemoveAll(r.folder + "/data")) // a complete copy needs nothing
	r.must(Restore(t.Context(), r.Client, "node", "op", r.volume("a"), nil))
	size, _, _ := disk.Measure(t.Context(), dir)
	if got, want := r.describe(dir), r.describe(r.Engine.Dir("a")); got != want || size.Bytes > 4<<20 {
		t.Errorf("got %d bytes with\n%swant holes, and\n%s", size.Bytes, got, want)
	}
}

// After a repair, the index lacks data of the previous backup.
func TestParentLacksData(t *testing.T) {
	r := newRig(t)
	r.write("a", "1")
	r.settle()
	for _, mode := range []Mode{Live, Live, Pause} {
		r.must(os.RemoveAll(r.folder + "/index"))
		r.must(r.backUp(Backup{Mode: mode}, "a"))
		r.expect("a", "1")
	}
}

func TestCheckResult(t *testing.T) {
	id := strings.Repeat("0", 64)
	for _, bad := range []map[string]Snapshot{nil, {"b": {ID: id}}, {"a": {ID: "../x"}}, {"a": {ID: id, Size: -1}}, {"a": {ID: id}, "b": {ID: id}}} {
		if (Result{Snapshots: bad}).check([]Volume{{Name: "a"}}) == nil {
			t.Errorf("accepted %v", bad)
		}
	}
}

func FuzzOrigin(f *testing.F) {
	f.Add("meshd bytes=-1 files=2 root=3:4", uint32(100000))
	f.Fuzz(func(t *testing.T, tag string, uid uint32) {
		o := parseOrigin([]string{tag})
		if o.shift.UID = uid; o.size.Bytes < 0 || parseOrigin([]string{"other", o.tag()}) != o {
			t.Errorf("%q gives %+v", tag, o)
		}
	})
}
