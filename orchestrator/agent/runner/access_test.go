package runner

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// subIDs maps a container's root to one ID, and all others to a second range.
const subIDs = "other:100000:65536\ndaemon:300000:1\ndaemon:400000:65535\n"

func writeSubIDs(t *testing.T, text string) (dir string) {
	dir = t.TempDir()
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "subuid"), []byte(text), 0o644), os.WriteFile(filepath.Join(dir, "subgid"), []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestIDMap(t *testing.T) {
	path := filepath.Join(writeSubIDs(t, "# comment\nd:400000:10\nother:100000:65536\nd:300000:5\n"), "subuid")
	for root, want := range map[string]map[int]int{"400000": {0: 400000, 9: 400009, 10: 300000}, "300000": {0: 300000, 5: 400000}} {
		m, err := readIDMap(path, root)
		if err != nil {
			t.Fatal(err)
		}
		for id, onHost := range want {
			if got, err := m.onHost(id); got != onHost || err != nil {
				t.Errorf("root %s: %d is mapped to %d (%v), want %d", root, id, got, err, onHost)
			}
		}
		if _, err := m.onHost(15); err == nil || !strings.Contains(err.Error(), "beyond the 15") {
			t.Errorf("root %s: error %v for an ID that is not mapped", root, err)
		}
	}
	if _, err := readIDMap(path, "5"); err == nil {
		t.Error("no error for a root without a range")
	}
}

// readsSecret runs a task as the owner of a secret, which checks that it can read it and sees the right owner.
func (f *fixture) readsSecret(t *testing.T, taskID string) {
	t.Helper()
	task := testTask(taskID, "read", "/run/secrets/key", fmt.Sprintf("440 7:8 %x sesame", unix.TMPFS_MAGIC))
	task.Task.Spec.ContainerSpec.User = "7:9"
	give(&task, secretKey("key"), "sesame")
	id := f.prepare(t, task)
	if _, err := f.Start(f.ctx, id); err != nil {
		t.Fatal(err)
	}
	if e, err := f.Wait(f.ctx, id); err != nil || e.Code != 0 {
		t.Errorf("the task cannot read its secret: %+v, %v", e, err)
	}
}

// TestUsernsRemap restarts the engine with userns-remap, under a runner that has seen it without. Only the engine sees the test's ranges.
func TestUsernsRemap(t *testing.T) {
	if _, err := os.Stat("/etc/subuid"); err != nil {
		t.Skip("SKIPPED:", err)
	}
	f := newFixture(t)
	f.readsSecret(t, "plain")
	f.subIDDir = writeSubIDs(t, subIDs)
	if err := os.Chmod(f.engine.dir, 0o711); err != nil {
		t.Fatal(err)
	}
	f.engine.stop(t)
	f.engine.command = []string{"unshare", "--mount", "--propagation=slave", "sh", "-ec",
		`for f in subuid subgid; do mount --bind "$0/$f" /etc/$f; done; exec dockerd --userns-remap=daemon "$@"`, f.subIDDir}
	f.engine.start(t)
	f.engine.importImage(t)
	f.readsSecret(t, "remapped")
}

// TestSELinux needs a machine on which SELinux enforces a policy for containers.
func TestSELinux(t *testing.T) {
	if mode, _ := os.ReadFile("/sys/fs/selinux/enforce"); string(mode) != "1" {
		t.Skip("SKIPPED: SELinux does not enforce a policy on this machine")
	}
	f := newFixture(t)
	f.engine.stop(t)
	f.engine.command = []string{"dockerd", "--selinux-enabled"}
	f.engine.start(t)
	f.readsSecret(t, "labelled")
}

func TestFilesGetTheLabelOfTheirContainer(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: only root can label files")
	}
	r := newFailingEngine(t, nil)
	task := testTask("t1")
	give(&task, secretKey("a"), "sesame")
	give(&task, configKey("b"), "text")
	if _, err := r.Prepare(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"0", "1"} {
		label := make([]byte, 256)
		n, err := unix.Getxattr(filepath.Join(r.cfg.MemoryDir, "t1", name), "security.selinux", label)
		if errors.Is(err, unix.ENOTSUP) {
			t.Skip("SKIPPED: this kernel keeps no labels")
		}
		if got := strings.TrimRight(string(label[:max(n, 0)]), "\x00"); got != testMountLabel {
			t.Errorf("file %s has the label %q (%v), want %q", name, got, err, testMountLabel)
		}
	}
}

const testMountLabel = "system_u:object_r:container_file_t:s0:c1,c2"
