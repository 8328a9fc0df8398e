package floating

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

func install(t *testing.T, mode os.FileMode, script string) HookDir {
	dir := t.TempDir()
	path := filepath.Join(dir, "move")
	if err := errors.Join(os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o600), os.Chmod(path, mode), os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	return HookDir(dir)
}

func TestRun(t *testing.T) {
	for _, c := range []struct {
		name, script string
		mode         os.FileMode
		want         string
	}{
		{"move", `[ "$A" = "b c" ]`, 0o755, "<nil>"},
		{"move", `! mkdir "$0.once"`, 0o755, "<nil>"},
		{"move", `seq 100000; echo invalid token >&2; exit 1`, 0o755, "hook move failed: invalid token"},
		{"move", "", 0o644, "not executable"},
		{"move", "", 0o757, "writable only by root"},
		{"other", "", 0o755, "not installed"},
		{"/bin/true", "", 0o755, "not the name of a file"},
		{"..", "", 0o755, "not the name of a file"},
	} {
		if err := install(t, c.mode, c.script).Run(t.Context(), c.name, time.Minute, "A=b c"); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestTimeout(t *testing.T) {
	if err := install(t, 0o755, "sleep 10").Run(t.Context(), "move", time.Millisecond); !strings.Contains(fmt.Sprint(err), "within 1ms") {
		t.Errorf("got %v, want a timeout", err)
	}
}

func TestCancelEndsChildren(t *testing.T) {
	dir := install(t, 0o755, `sleep 100 & printf $! >"$0.pid"; wait`)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- dir.Run(ctx, "move", time.Minute) }()
	var pid []byte
	eventually.True(t, "the child starts", func() bool {
		pid, _ = os.ReadFile(filepath.Join(string(dir), "move.pid"))
		return len(pid) > 0
	})
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want it canceled", err)
	}
	eventually.True(t, "the child ends", func() bool {
		line, _ := os.ReadFile("/proc/" + string(pid) + "/cmdline")
		return len(line) == 0
	})
}
