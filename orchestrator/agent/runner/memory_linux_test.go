package runner

import (
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestScriptsRunDespiteNoexec(t *testing.T) {
	run := t.TempDir()
	if err := unix.Mount("tmpfs", run, "tmpfs", unix.MS_NOEXEC, ""); err != nil {
		t.Skip("needs root:", err)
	}
	defer unix.Unmount(run, unix.MNT_DETACH)
	r := &Runner{cfg: Config{MemoryDir: filepath.Join(run, "tasks")}}
	mounts, err := r.writeFiles("t", []file{{mode: 0o755}}, owners{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := exec.LookPath(mounts[0].Source); err != nil {
		t.Errorf("the file cannot be executed: %v", err)
	}
	var fs unix.Statfs_t
	if unix.Statfs(run, &fs); fs.Flags&unix.ST_NOEXEC == 0 {
		t.Error("the rest of the file system has lost noexec")
	}
}
