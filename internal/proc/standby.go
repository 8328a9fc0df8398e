package proc

import (
	"io"
	"os"
	"os/exec"
)

// FirstStandbyFile is the descriptor that a standby has for the first file that the caller appends to ExtraFiles.
const FirstStandbyFile = 4

// Standby is like Self for a process that has no work until reading its standard input ends or fails. The program must begin with
// AwaitRelease. The caller closes all of ExtraFiles after the start.
//
// A shell does the waiting, since it takes a few hundred KiB, where a Go program would take several MiB. It holds the program open, so an
// upgrade that installs a broken one does not matter. An image with meshd may lack a shell, and then the program itself waits.
func Standby(name string, args ...string) (*exec.Cmd, error) {
	const shell, script = "/bin/sh", `while read -r _; do :; done; exec /proc/self/fd/3 "$@" </dev/null`
	program, err := os.Open("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	cmd := Self(name, args...)
	if _, err := os.Stat(shell); err == nil {
		cmd = Detached(shell, append([]string{"-c", script, name}, args...)...)
	}
	cmd.ExtraFiles = []*os.File{program}
	return cmd, nil
}

// AwaitRelease returns when a process of Standby has to work, and has closed its input. ps then shows it under name.
func AwaitRelease(name string) {
	_ = os.WriteFile("/proc/self/comm", []byte(name), 0) // only for ps
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Stdin.Close()
}
