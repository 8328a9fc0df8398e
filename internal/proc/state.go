package proc

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// State says whether a process can work.
type State int

// The states of processes.
const (
	Running   State = iota // it may also sleep, or its state is unknown
	Suspended              // by a signal, or by the freezer of its cgroup in version 2
	Gone
)

// StateOf returns the state of a process.
func StateOf(pid int) State {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if errors.Is(err, fs.ErrNotExist) {
		return Gone
	}
	afterName := stat[bytes.LastIndexByte(stat, ')')+1:]
	if bytes.HasPrefix(afterName, []byte(" T ")) || isFrozen(pid) {
		return Suspended
	}
	return Running
}

func isFrozen(pid int) bool {
	groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // without it, nothing says that the process is frozen
	for line := range strings.Lines(string(groups)) {
		if group, unified := strings.CutPrefix(strings.TrimSpace(line), "0::"); unified {
			events, _ := os.ReadFile(filepath.Join("/sys/fs/cgroup", group, "cgroup.events"))
			return bytes.Contains(events, []byte("frozen 1"))
		}
	}
	return false
}
