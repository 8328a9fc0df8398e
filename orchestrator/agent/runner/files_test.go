package runner

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/test/support/need"
)

// subIDs maps a container's root to one ID, and all others to a second range.
const subIDs = "other:100000:65536\ndaemon:300000:1\ndaemon:400000:65535\n"

// readsSecret runs a task as the owner of a secret, which checks that it can read it and sees the right owner.
func (f *fixture) readsSecret(t *testing.T, taskID string) {
	t.Helper()
	task := runnertest.Task(taskID, "read", "/run/secrets/key", fmt.Sprintf("440 7:8 %x sesame", unix.TMPFS_MAGIC))
	task.Task.Spec.ContainerSpec.User = "7:9"
	runnertest.Give(&task, "secret", "key", "sesame")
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
		t.Skip(err)
	}
	f := newFixture(t)
	f.readsSecret(t, "plain")
	for _, name := range []string{"subuid", "subgid"} {
		os.WriteFile(filepath.Join(f.cfg.SubIDDir, name), []byte(subIDs), 0o644)
	}
	if err := os.Chmod(f.engine.dir, 0o711); err != nil {
		t.Fatal(err)
	}
	f.engine.stop(t)
	f.engine.command = []string{"unshare", "--mount", "--propagation=slave", "sh", "-ec",
		`for f in subuid subgid; do mount --bind "$0/$f" /etc/$f; done; exec dockerd --userns-remap=daemon "$@"`, f.cfg.SubIDDir}
	f.engine.start(t)
	f.engine.importImage(t)
	f.readsSecret(t, "remapped")
}

// TestSELinux needs a machine on which SELinux enforces a policy for containers.
func TestSELinux(t *testing.T) {
	if mode, _ := os.ReadFile("/sys/fs/selinux/enforce"); string(mode) != "1" {
		t.Skip("SELinux does not enforce a policy on this machine")
	}
	f := newFixture(t)
	f.engine.stop(t)
	f.engine.command = []string{"dockerd", "--selinux-enabled"}
	f.engine.start(t)
	f.readsSecret(t, "labelled")
}

func TestFilesGetTheLabelOfTheirContainer(t *testing.T) {
	need.Root(t)
	r := newFailingEngine(t, nil)
	task := runnertest.Task("t1")
	runnertest.Give(&task, "secret", "a", "sesame")
	runnertest.Give(&task, "config", "b", "text")
	if _, err := r.Prepare(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"0", "1"} {
		label := make([]byte, 256)
		n, err := unix.Getxattr(filepath.Join(r.files.MemoryDir, "t1", name), "security.selinux", label)
		if errors.Is(err, unix.ENOTSUP) {
			t.Skip("this kernel keeps no labels")
		}
		if got := strings.TrimRight(string(label[:max(n, 0)]), "\x00"); got != testMountLabel {
			t.Errorf("file %s has the label %q (%v), want %q", name, got, err, testMountLabel)
		}
	}
}

const testMountLabel = "system_u:object_r:container_file_t:s0:c1,c2"

// testFiles checks that secrets and configs are in memory and are removed when the process
// ends.
func (f *fixture) testFiles(t *testing.T) {
	dir := filepath.Join(f.files.MemoryDir, "files1")
	task := runnertest.Task("files1", "read", "/run/secrets/key", fmt.Sprintf("440 7:8 %x sesame@web", unix.TMPFS_MAGIC))
	task.Task.Spec.ContainerSpec.ReadOnly = true
	runnertest.Give(&task, "secret", "key", "tmpl:sesame@{{.Service.Name}}")
	id := f.prepare(t, task)
	if _, err := os.Stat(filepath.Join(dir, "0")); err != nil {
		t.Error(err)
	}
	if _, err := f.Start(f.ctx, id); err != nil {
		t.Fatal(err)
	}
	if e, err := f.Wait(f.ctx, id); err != nil || e.Code != 0 {
		t.Errorf("%+v %v", e, err)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the files remain after the end of the process: %v", err)
	}
	task = runnertest.Task("files2", "read", "/etc/app/x.conf", fmt.Sprintf("444 0:0 %x text", unix.TMPFS_MAGIC))
	runnertest.Give(&task, "config", "/etc/app/x.conf", "text")
	id = f.prepare(t, task)
	if _, err := f.Start(f.ctx, id); err != nil {
		t.Fatal(err)
	}
	if e, err := f.Wait(f.ctx, id); err != nil || e.Code != 0 {
		t.Errorf("%+v %v", e, err)
	}
	// A task that was prepared but never started.
	task = runnertest.Task("files3", "serve")
	runnertest.Give(&task, "secret", "key", "sesame")
	id = f.prepare(t, task)
	if err := f.Stop(f.ctx, id, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(f.files.MemoryDir, "files3")); !os.IsNotExist(err) {
		t.Errorf("of a task that never ran: %v", err)
	}
	// Files of an earlier process.
	if err := os.MkdirAll(filepath.Join(f.files.MemoryDir, "nobodys"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := f.List(f.ctx); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(f.files.MemoryDir); err != nil || len(left) != 0 {
		t.Errorf("left over: %v %v", left, err)
	}
}
