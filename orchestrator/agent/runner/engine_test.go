package runner

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// testEngine is a Docker Engine for the tests, without networking.
type testEngine struct {
	dir    string
	cgroup string
	// command starts the engine. The usual flags follow.
	command []string
	cmd     *exec.Cmd
	log     *os.File
	api     *client.Client
}

func (e *testEngine) host() string { return "unix://" + filepath.Join(e.dir, "d.sock") }

// newEngine starts an engine that has the test image.
func newEngine(t *testing.T) *testEngine {
	t.Helper()
	e := newEmptyEngine(t)
	e.importImage(t)
	return e
}

// newEmptyEngine starts an engine without images.
func newEmptyEngine(t *testing.T, flags ...string) *testEngine {
	t.Helper()
	need.Engine(t)
	need.Full(t)
	long.SkipShort(t)
	dir, err := os.MkdirTemp("", "runner") // sockets need a short path
	if err != nil {
		t.Fatal(err)
	}
	e := &testEngine{dir: dir, command: append([]string{"dockerd"}, flags...), cgroup: fmt.Sprintf("/runner-test-%d", os.Getpid())}
	if e.log, err = os.Create(filepath.Join(dir, "log")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.remove(t) })
	if e.api, err = client.New(client.WithHost(e.host())); err != nil {
		t.Fatal(err)
	}
	e.start(t)
	return e
}

func (e *testEngine) start(t *testing.T) {
	t.Helper()
	d := func(name string) string { return filepath.Join(e.dir, name) }
	e.cmd = exec.Command(e.command[0], append(slices.Clone(e.command[1:]), "--data-root", d("data"), "--exec-root", d("exec"), "--pidfile", d("pid"),
		"-H", e.host(), "--bridge=none", "--iptables=false", "--ip6tables=false", "--ip-forward=false", "--ip-masq=false",
		"--userland-proxy=false", "--live-restore", "--cgroup-parent="+e.cgroup)...)
	e.cmd.Stdout, e.cmd.Stderr = e.log, e.log
	e.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := e.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the engine answers", func() bool {
		_, err := e.api.Ping(context.Background(), client.PingOptions{})
		return err == nil
	})
}

// stop stops the engine. With live-restore, its containers continue to run.
func (e *testEngine) stop(t *testing.T) {
	t.Helper()
	if err := e.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	_ = e.cmd.Wait()
}

func (e *testEngine) remove(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	if list, err := e.api.ContainerList(ctx, client.ContainerListOptions{All: true}); err == nil {
		for _, c := range list.Items {
			_, _ = e.api.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
		}
	}
	_ = e.api.Close()
	e.stop(t)
	if t.Failed() {
		if log, err := os.ReadFile(e.log.Name()); err == nil {
			t.Logf("engine:\n%s", log[max(0, len(log)-4000):])
		}
	}
	_ = e.log.Close()
	for _, m := range mountsBelow(e.dir) {
		_ = syscall.Unmount(m, syscall.MNT_DETACH)
	}
	if err := os.RemoveAll(e.dir); err != nil {
		t.Error(err)
	}
	e.removeCgroups(t)
}

func mountsBelow(dir string) []string {
	data, _ := os.ReadFile("/proc/self/mountinfo")
	var out []string
	for l := range strings.Lines(string(data)) {
		if f := strings.Fields(l); len(f) > 4 && strings.HasPrefix(f[4], dir+"/") {
			out = append([]string{f[4]}, out...) // inner mounts first
		}
	}
	return out
}

func (e *testEngine) removeCgroups(t *testing.T) {
	for _, pattern := range []string{"/sys/fs/cgroup" + e.cgroup, "/sys/fs/cgroup/*" + e.cgroup} {
		roots, _ := filepath.Glob(pattern)
		for _, root := range roots {
			eventually.True(t, "cgroup "+root+" goes", func() bool {
				var dirs []string
				_ = filepath.WalkDir(root, func(p string, d os.DirEntry, err error) error {
					if err == nil && d.IsDir() {
						dirs = append([]string{p}, dirs...)
					}
					return nil
				})
				for _, d := range dirs {
					_ = syscall.Rmdir(d)
				}
				_, err := os.Stat(root)
				return os.IsNotExist(err)
			})
		}
	}
}

func (e *testEngine) importImage(t *testing.T) {
	t.Helper()
	bin := filepath.Join(e.dir, "task")
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", bin, "./testdata/task")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	data, err := os.ReadFile(bin)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, dir := range []string{"etc/", "tmp/", "data/"} {
		if err := w.WriteHeader(&tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
	}
	const users = "app:x:7:7::/:/task\n"
	w.WriteHeader(&tar.Header{Name: "etc/passwd", Mode: 0o644, Size: int64(len(users))})
	w.Write([]byte(users))
	if err := w.WriteHeader(&tar.Header{Name: "task", Mode: 0o755, Size: int64(len(data))}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	res, err := e.api.ImageImport(context.Background(), client.ImageImportSource{Source: &b, SourceName: "-"}, runnertest.Image,
		client.ImageImportOptions{Changes: []string{`ENTRYPOINT ["/task"]`, `CMD ["serve"]`}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, res); err != nil {
		t.Fatal(err)
	}
	_ = res.Close()
}
