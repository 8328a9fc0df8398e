package nodeinfo

import (
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/test/support/need"
)

func TestShortage(t *testing.T) {
	for _, tc := range []struct {
		total, free uint64 // in MiB
		was, want   string
	}{
		{8000, 401, "", ""},
		{8000, 399, "", "space"},
		{8000, 599, "space", "space"},
		{8000, 601, "space", ""},
		{8000, 401, "inodes", ""},
		{20 << 20, 1025, "", ""},
		{20 << 20, 1023, "", "space"},
		{0, 0, "", ""},
	} {
		if got := shortage(&unix.Statfs_t{Frsize: 1 << 20, Blocks: tc.total, Bavail: tc.free}, tc.was); got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

func TestDiskRunsOutOfInodes(t *testing.T) {
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m,nr_inodes=200"); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	r := New(nil, Config{}, nil, slog.New(slog.DiscardHandler))
	file := func(i int) string { return filepath.Join(dir, strconv.Itoa(i)) }
	for i := range 200 {
		os.WriteFile(file(i), nil, 0o600)
	}
	r.engineRoot, r.imageDirs = dir, []string{"/proc"} // which is never full
	if short, tight := r.checkDisk(), r.TightDisk(); short == "" || tight != 0 {
		t.Errorf("a full data directory: shortage %q, tight disk of %d bytes; want only a shortage", short, tight)
	}
	r.engineRoot, r.imageDirs = "/proc", []string{dir}
	if size := r.TightDisk(); size != 1<<20 {
		t.Errorf("a tight disk of %d bytes, want that of the images", size)
	}
	free := 0
	for ; r.checkDisk() == placement.NoInodes && free < 200; free++ {
		os.Remove(file(free))
	}
	if free != 15 {
		t.Errorf("the disk has room with %d free inodes, want 15", free)
	}
}

func TestCheckRoom(t *testing.T) {
	dir := t.TempDir()
	if little, much := CheckRoom(dir, 1), CheckRoom(dir, 1<<60); little != nil || much == nil {
		t.Errorf("got %v for a byte and %v for an exabyte", little, much)
	}
}
