package taskfiles

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/nodeinfo"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/test/support/need"
)

func TestFilesOf(t *testing.T) {
	task := runnertest.Task("t1")
	task.Task.Spec.ContainerSpec.Env = []string{"WHO={{.Service.Name}}"}
	runnertest.Give(&task, "secret", "key", "sesame")
	runnertest.Give(&task, "secret", "/etc/tls/key", "absolute")
	runnertest.Give(&task, "secret", "both", `tmpl:{{secret "key"}}@{{.Node.Hostname}}/{{.Task.Slot}}`)
	runnertest.Give(&task, "config", "app.conf", `tmpl:{{.Service.Name}} {{config "raw"}} {{env "WHO"}} {{secret "key" | upper}}`)
	runnertest.Give(&task, "config", "raw", `{{secret "key"}}`)
	files, err := filesOf(task)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"/run/secrets/key 7:8 440 sesame", "/etc/tls/key 7:8 440 absolute", "/run/secrets/both 7:8 440 sesame@host7/1",
		`/app.conf 0:0 444 web {{secret "key"}} web SESAME`, `/raw 0:0 444 {{secret "key"}}`,
	}
	for i, f := range files {
		if got := fmt.Sprintf("%s %d:%d %o %s", f.target, f.uid, f.gid, f.mode, f.data); got != want[i] {
			t.Errorf("got %s\nwant %s", got, want[i])
		}
	}
	if len(files) != len(want) {
		t.Errorf("%d files, want %d", len(files), len(want))
	}
}

func TestFilesOfErrors(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*agent.Task)
		want   string
	}{
		"syntax":   {func(t *agent.Task) { runnertest.Give(t, "secret", "a", "tmpl:sesame\n{{sesame") }, "secret n-a: its template cannot be parsed, line 2"},
		"function": {func(t *agent.Task) { runnertest.Give(t, "secret", "a", "tmpl:{{sesame}}") }, "cannot be parsed, line 1"},
		"field":    {func(t *agent.Task) { runnertest.Give(t, "secret", "a", "tmpl:\n\n{{.Sesame}}") }, "fails in line 3"},
		"missing":  {func(t *agent.Task) { runnertest.Give(t, "config", "a", `tmpl:{{secret "b"}}`) }, `the task has no secret with the target "b"`},
		"variable": {func(t *agent.Task) { runnertest.Give(t, "config", "a", `tmpl:{{env "B"}}`) }, `no environment variable "B"`},
		"endless": {func(t *agent.Task) {
			runnertest.Give(t, "config", "big", strings.Repeat("x", 900<<10))
			runnertest.Give(t, "config", "a", `tmpl:{{config "big"}}{{config "big"}}{{config "big"}}`)
		}, "more than"},
		"loop": {func(t *agent.Task) { runnertest.Give(t, "secret", "a", "tmpl:\n{{range 9999999999999}}{{end}}") }, "line 2: templates cannot loop"},
		"growth": {func(t *agent.Task) {
			runnertest.Give(t, "config", "a", `tmpl:{{$x := "0123456789"}}`+strings.Repeat(`{{$x = printf "%s%s" $x $x}}`, 40)+"{{len $x}}")
		}, "more than"},
		"removed": {func(t *agent.Task) { runnertest.Give(t, "secret", "a", "x"); t.Secrets = nil }, "secret n-a no longer exists"},
		"owner": {func(t *agent.Task) {
			runnertest.Give(t, "secret", "a", "x")
			t.Task.Spec.ContainerSpec.Secrets[0].File.UID = "bob"
		}, `owner "bob" is not a number`},
		"runtime": {func(t *agent.Task) {
			runnertest.Give(t, "config", "a", "x")
			t.Task.Spec.ContainerSpec.Configs[0].File = nil
		}, "not supported"},
	} {
		task := runnertest.Task("t1")
		tt.change(&task)
		_, err := filesOf(task)
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(strings.ToLower(err.Error()), "sesame") {
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
		if errdefs.IsUnavailable(err) {
			t.Errorf("%s would be retried", name)
		}
	}
}

func TestSecretPending(t *testing.T) {
	task := runnertest.Task("t1")
	runnertest.Give(&task, "secret", "a", "x")
	task.Secrets[0].Spec.Data = nil
	if _, err := filesOf(task); !errdefs.IsUnavailable(err) {
		t.Errorf("%v", err)
	}
}

// Secrets and configs must leave space in /run to the other programs of the machine.
func TestFilesLeaveSpace(t *testing.T) {
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	r := &Store{MemoryDir: filepath.Join(dir, "memory")}
	written := 0
	for i := range 8 {
		if _, err := r.writeFiles(fmt.Sprint("t", i), []file{{target: "/x", data: make([]byte, 1<<20)}}, nodeinfo.Owners{}); err == nil {
			written++
		} else if !strings.Contains(err.Error(), "must stay free") {
			t.Error(err)
		}
	}
	if written != 6 {
		t.Errorf("%d of 8 MiB are in use", written)
	}
}

func TestInvalidTaskIDsForFiles(t *testing.T) {
	dir := t.TempDir()
	r := &Store{TaskDir: filepath.Join(dir, "a", "tasks"), MemoryDir: filepath.Join(dir, "a", "memory")}
	victim := filepath.Join(dir, "a", "precious")
	if err := os.MkdirAll(victim, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"", ".", "..", "../precious", "/etc", "a/b"} {
		if err := r.Remove(id); err != nil {
			t.Errorf("%q: %v", id, err)
		}
		if _, err := r.writeFiles(id, []file{{}}, nodeinfo.Owners{}); err == nil {
			t.Errorf("%q: files were written", id)
		}
	}
	if _, err := os.Stat(victim); err != nil {
		t.Error(err)
	}
}

func TestScriptsRunDespiteNoexec(t *testing.T) {
	need.Root(t)
	run := t.TempDir()
	if err := unix.Mount("tmpfs", run, "tmpfs", unix.MS_NOEXEC, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(run, unix.MNT_DETACH)
	r := &Store{MemoryDir: filepath.Join(run, "tasks")}
	mounts, err := r.writeFiles("t", []file{{mode: 0o755}}, nodeinfo.Owners{})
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
