package storage

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// ServerProcess is the first process of a database server in a container.
type ServerProcess struct {
	process
}

// Lives reports whether the server has yet to end.
func (s ServerProcess) Lives() bool { return s.lives() }

// AskToEnd sends the signal after which the server saves its data and ends.
func (s ServerProcess) AskToEnd() {
	if s.lives() {
		_ = syscall.Kill(s.PID, s.Signal) // it may just have ended
	}
}

// ServersIn returns the database servers among a process of a container and its descendants.
func ServersIn(id string, pid int) (out []ServerProcess) {
	if signal, is := database.ShutdownSignal(programOf(pid)); is {
		return []ServerProcess{{process{ID: id, PID: pid, Signal: signal}}}
	}
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is valid
	for _, thread := range threads {
		for word := range strings.FieldsSeq(procFile(pid, "task/"+filepath.Base(thread)+"/children")) {
			if child, err := strconv.Atoi(word); err == nil {
				out = append(out, ServersIn(id, child)...)
			}
		}
	}
	return out
}
