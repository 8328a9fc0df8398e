package meshd

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/test/support/need"
)

// isolatedDir names the directory of a test that runs in namespaces of its own.
const isolatedDir = "MESHD_TEST_ISOLATED_DIR"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && Helpers()[os.Args[1]] != nil {
		Helpers()[os.Args[1]](os.Args[2:])
		return
	}
	m.Run()
}

// These are all steps of opening that can fail, with real parts in front of them.
func TestDaemonThatFailsToOpenLeavesNothingOpen(t *testing.T) {
	block := func(path string) { os.MkdirAll(filepath.Join(path, "in-the-way"), 0o700) }
	for name, step := range map[string]struct {
		spoil func(*Config)
		want  string
	}{
		"API socket":     {func(c *Config) { block(c.Socket) }, "api.sock"},
		"handoff socket": {func(c *Config) { block(handoffSocket(c.RunDir)) }, filepath.Base(handoffSocket(""))},
		"storage socket": {func(c *Config) { block(message.Socket(c.RunDir)) }, filepath.Base(message.Socket(""))},
		"TCP":            {func(c *Config) { c.Hosts = []string{"tcp://127.0.0.1:2375", "tcp://127.0.0.1:2375"} }, "in use"},
		"audit log":      {func(c *Config) { c.AuditLog = c.StateDir }, "audit"},
		"resolver":       {func(c *Config) { block(c.namesFile()) }, "saved names"},
		"overlay":        {func(c *Config) { c.Datapath = "none" }, "overlay"},
		"balancer":       {func(c *Config) { c.Balancer = "none" }, "balancer"},
		"network driver": {func(c *Config) { block(c.pluginSocket()) }, "network driver"},
		"engine":         {func(c *Config) { c.Engine = "tcp://%" }, "engine's client"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := isolate(t)
			if dir == "" {
				return
			}
			cfg := Config{
				StateDir: dir + "/state", RunDir: dir + "/run", PluginDir: dir + "/plugins", Socket: dir + "/api.sock",
				Engine: dir + "/engine.sock", Logger: slog.New(slog.DiscardHandler),
			}
			step.spoil(&cfg)
			goroutines, before := goleak.IgnoreCurrent(), openSockets(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // in case it does not fail
			defer cancel()
			err := Run(ctx, cfg)
			if err == nil || !strings.Contains(err.Error(), step.want) {
				t.Fatalf("got %v, want an error about %q", err, step.want)
			}
			// It waits for the helper processes, which are meant to outlast the daemon.
			goleak.VerifyNone(t, goroutines, goleak.IgnoreAnyFunction("github.com/meshd/meshd/internal/proc.Start.func1"))
			if after := openSockets(t); !slices.Equal(after, before) {
				t.Errorf("open sockets: got %v, want %v", after, before)
			}
		})
	}
}

// isolate runs the test again with a network, mounts and processes of its own, and returns "". There it returns an empty directory.
func isolate(t *testing.T) string {
	need.Network(t)
	if dir := os.Getenv(isolatedDir); dir != "" {
		for _, path := range []string{dir, "/run"} {
			if err := syscall.Mount("none", path, "tmpfs", 0, ""); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	dir, err := os.MkdirTemp("", "open") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(dir)
	again := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	again.Env = append(os.Environ(), isolatedDir+"="+dir)
	again.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Cloneflags: syscall.CLONE_NEWPID}
	if out, err := again.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	return ""
}

func openSockets(t *testing.T) (sockets []string) {
	files, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if target, _ := os.Readlink(file); strings.HasPrefix(target, "socket:") {
			sockets = append(sockets, target)
		}
	}
	return sockets
}
