package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/sys/signal"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/fence/guard"
)

// An engine can forget a container whose processes live on, as when its image store is switched under live-restore. So meshd keeps what
// it needs to find and stop them.

// process is the record of a task's container that has run.
type process struct {
	ID, TaskID, Name string
	PID              int
	Signal           syscall.Signal
	Grace            time.Duration
	Mounts           []container.MountPoint
	// Command is that of database.Server.
	Command string
}

// procFile returns a file about a process, or "" if the process has ended.
func procFile(pid int, name string) string {
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return string(data)
}

// lives asks the kernel. The first process of a container ends last, and the cgroup tells it from another one with its PID.
func (p process) lives() bool {
	if p.PID == 0 || !strings.Contains(procFile(p.PID, "cgroup"), p.ID) {
		return false
	}
	status := procFile(p.PID, "status")
	return !strings.Contains(status, "\nState:\tZ") || !strings.Contains(status, "\nThreads:\t1\n")
}

// owns reports whether a directory is named after the task, so that the same command gives other replicas another one.
func (p process) owns(dir string) bool {
	const shortID = 12 // the default host name
	words := strings.FieldsFunc(dir, func(r rune) bool { return r < '0' || r > '9' })
	slot := path.Ext(replicaOf(p.Name))
	return strings.Contains(dir, p.ID[:min(len(p.ID), shortID)]) || slices.Contains(words, strings.TrimPrefix(slot, "."))
}

// replicaOf returns the name of a task without its ID.
func replicaOf(task string) string { return strings.TrimSuffix(task, path.Ext(task)) }

// process returns the record of a container, or zero if it has none.
func (st *Store) process(id string) process {
	found, _ := st.processes.Load(id)
	p, _ := found.(process)
	return p
}

// Lives reports whether the kernel still has the process of a task's container.
func (st *Store) Lives(id string) bool { return st.process(id).lives() }

// NoteProcess records a task's container that runs.
func (st *Store) NoteProcess(c container.InspectResponse) {
	if st.process(c.ID).PID == c.State.Pid {
		return
	}
	p := process{
		ID: c.ID, TaskID: c.Config.Labels[engine.LabelTaskID], Name: c.Config.Labels[engine.LabelTaskName], PID: c.State.Pid,
		Signal: syscall.SIGTERM, Grace: 10 * time.Second, Mounts: c.Mounts, Command: serverOf(c.Config).Command,
	}
	if s, err := signal.ParseSignal(c.Config.StopSignal); err == nil { // otherwise it has none
		p.Signal = s
	}
	if c.Config.StopTimeout != nil {
		p.Grace = time.Duration(*c.Config.StopTimeout) * time.Second
	}
	st.processes.Store(c.ID, p)
	data, err := json.Marshal(p)
	if err = errors.Join(err, os.MkdirAll(st.ProcessDir, 0o700), os.WriteFile(filepath.Join(st.ProcessDir, c.ID), data, 0o600)); err != nil {
		st.Log.Warn("cannot record the process of a task", "task", p.TaskID, "error", err)
	}
}

// Living returns the recorded containers whose processes live, including those of an earlier daemon.
func (st *Store) Living() (out []agent.Container) {
	files, _ := filepath.Glob(filepath.Join(st.ProcessDir, "*")) // the pattern is valid
	for _, file := range files {
		var p process
		if data, err := os.ReadFile(file); err != nil || json.Unmarshal(data, &p) != nil || !p.lives() {
			st.forgetProcess(filepath.Base(file))
			continue
		}
		st.processes.Store(p.ID, p)
		out = append(out, agent.Container{ID: p.ID, TaskID: p.TaskID, State: agent.ContainerRunning})
	}
	return out
}

// EndProcess returns when the kernel agrees with the engine that a container has ended. It stops the container as the engine would.
func (st *Store) EndProcess(ctx context.Context, id string) error {
	p := st.process(id)
	if p.lives() {
		st.Log.Warn("stopping a container that the engine has lost", "task", p.TaskID, "pid", p.PID)
		guard.Signal(id, p.Signal)
	}
	for began := time.Now(); p.lives(); {
		if !tick.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
		if time.Since(began) > p.Grace {
			guard.Signal(id, syscall.SIGKILL)
		}
	}
	if p.ID != "" {
		st.forgetProcess(id)
	}
	return nil
}

func (st *Store) forgetProcess(id string) {
	st.processes.Delete(id)
	if err := os.Remove(filepath.Join(st.ProcessDir, id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		st.Log.Warn("cannot remove the record of a process", "error", err)
	}
}
