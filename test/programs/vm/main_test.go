package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// running reports whether the command line of a process contains all the words.
func running(words ...string) bool {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		line, err := os.ReadFile(file)
		all := err == nil
		for _, word := range words {
			all = all && bytes.Contains(line, []byte(word))
		}
		if all {
			return true
		}
	}
	return false
}

func TestLeavesNoProcess(t *testing.T) {
	long.Only(t)
	need.Root(t)
	need.Tool(t, "vm/6.12/vmlinuz")
	t.Setenv("CGO_ENABLED", "0")
	vm := filepath.Join(t.TempDir(), "vm")
	if out, err := exec.Command("go", "build", "-o", vm).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for name, c := range map[string]struct {
		script string
		signal syscall.Signal
	}{
		"broken pipe":   {`exec "$0" sleep 600`, syscall.SIGPIPE},
		"killed":        {`exec "$0" sleep 600`, syscall.SIGKILL},
		"parent killed": {`"$0" sleep 600 & wait`, syscall.SIGKILL},
	} {
		t.Run(name, func(t *testing.T) {
			scratch, cmd := t.TempDir(), exec.Command("sh", "-c", c.script, vm)
			cmd.Env, cmd.SysProcAttr = append(os.Environ(), "TMPDIR="+scratch), &syscall.SysProcAttr{Setpgid: true}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			defer cmd.Wait()
			defer syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			wait := eventually.Within(time.Minute).Every(100 * time.Millisecond)
			wait.True(t, "qemu runs", func() bool { return running("qemu-system", scratch) })
			_ = cmd.Process.Signal(c.signal)
			wait.True(t, "qemu and virtiofsd have ended", func() bool { return !running(scratch) })
		})
	}
}
