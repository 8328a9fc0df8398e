package floating

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

const (
	// A provider refuses a move while another one is in progress, so a failed hook runs again.
	attempts, firstPause = 3, 500 * time.Millisecond
	// maxOutput is how much of the end of the output is kept.
	maxOutput = 200
)

// HookDir is the directory of the hooks. Clients of the API choose only among the programs that the machine's administrator has put there.
type HookDir string

// Check returns why a hook cannot run, or nil.
func (d HookDir) Check(name string) error {
	if !filepath.IsLocal(name) || filepath.Base(name) != name {
		return fmt.Errorf("hook %q is not the name of a file in %s", name, d)
	}
	program := filepath.Join(string(d), name)
	for _, path := range []string{program, string(d)} {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, os.ErrNotExist):
			return fmt.Errorf("hook %s is not installed", program)
		case err != nil:
			return fmt.Errorf("hook: %w", err)
		case path == program && (!info.Mode().IsRegular() || info.Mode()&0o100 == 0):
			return fmt.Errorf("hook %s is not executable", program)
		case info.Mode()&0o022 != 0 || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid():
			return fmt.Errorf("%s must be writable only by root", path)
		}
	}
	return nil
}

// Run runs a hook until it succeeds or times out, with further variables in its environment. An error has the last line of its output.
func (d HookDir) Run(ctx context.Context, name string, timeout time.Duration, env ...string) error {
	if err := d.Check(name); err != nil {
		return err
	}
	if u, err := user.Current(); err == nil && os.Getenv("HOME") == "" { // systemd sets none, and the tools of clouds have their settings there
		env = append(env, "HOME="+u.HomeDir)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no result within %v, the --hook-timeout of the address", timeout))
	defer cancel()
	for attempt := 1; ; attempt++ {
		err := run(ctx, filepath.Join(string(d), name), env)
		if err == nil {
			return nil
		}
		if attempt == attempts || !tick.Sleep(ctx, time.Duration(attempt)*firstPause) {
			return fmt.Errorf("hook %s failed: %w", name, err)
		}
	}
}

// run ends the program with ctx, and with the daemon. A late call could take the address from its next holder.
func run(ctx context.Context, program string, env []string) error {
	runtime.LockOSThread() // Pdeathsig refers to the thread
	defer runtime.UnlockOSThread()
	var out tail
	cmd := exec.CommandContext(ctx, program)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = append(os.Environ(), env...), &out, &out, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	switch err := cmd.Run(); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // it may leave an agent running
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	default:
		return errors.New(cmp.Or(out.lastLine(), err.Error()))
	}
}

// tail keeps the end of a program's output.
type tail []byte

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	all := append(*t, p...)
	*t = all[max(0, len(all)-maxOutput):]
	return len(p), nil
}

func (t *tail) lastLine() string {
	text := bytes.TrimSpace(*t)
	return strings.ToValidUTF8(string(text[bytes.LastIndexAny(text, "\r\n")+1:]), "")
}
