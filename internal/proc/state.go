package proc

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
)

// State says whether a process can work.
type State int

// The states of processes.
const (
	Running   State = iota // it may also sleep, or its state is unknown
	Suspended              // by a signal, or by the freezer of its cgroup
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
	cgroups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // without it, nothing says that the process is frozen
	for controller, dir := range eachCgroup(cgroups) {
		file, known := map[string]string{"": "cgroup.events", "freezer": "freezer.state"}[controller]
		if !known {
			continue
		}
		text, _ := os.ReadFile(path.Join("/", dir, file))
		if bytes.Contains(text, []byte("frozen 1")) || bytes.HasPrefix(text, []byte("FROZEN")) {
			return true
		}
	}
	return false
}
