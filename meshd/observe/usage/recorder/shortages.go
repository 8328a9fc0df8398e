package recorder

import (
	"bytes"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Shortages says what the kernel has denied to a task.
type Shortages struct {
	tasklife.Container
	// Killed is set if a process was killed for memory, and the task has gone on.
	Killed bool
	// Throttled is set if the task has mostly waited for its CPU limit, and Processes if it has reached its limit of processes.
	Throttled, Processes bool
	// Files is the limit of file descriptors if a process has reached it, and otherwise zero.
	Files uint64
	// FullMount is a directory in the container whose disk is full, or "".
	FullMount string
}

// denials are counters of a cgroup. Those that the kernel lacks are zero.
type denials struct{ kills, periods, throttled, forks uint64 }

const (
	// minThrottled is the number of periods, usually of 0.1 s, below which throttling says nothing.
	minThrottled = 20
	// maxProcesses limits the processes of a task whose descriptors are looked at.
	maxProcesses = 16
)

// Shortages returns, by task ID, what has happened to all tasks since its previous call. Only one goroutine may call it.
func (r *Recorder) Shortages() map[string]Shortages {
	r.mu.Lock()
	all, mounts := map[string]Shortages{}, map[string][]mount{}
	for id, t := range r.tasks {
		now, before := t.cgroup.readDenials(t.Container), t.denials
		if t.mounts == nil {
			t.mounts = writableMounts(r.proc, t.PID)
		}
		throttled := now.throttled - min(before.throttled, now.throttled)
		all[id], mounts[id] = Shortages{
			Container: t.Container, Killed: t.survived, Processes: now.forks > before.forks, Files: r.exhaustedLimit(t.cgroup.processes()),
			Throttled: throttled >= minThrottled && 2*throttled > now.periods-before.periods,
		}, t.mounts
		t.denials, t.survived = now, now.kills > before.kills // the task may be about to end, so the next call tells of it
	}
	r.mu.Unlock()
	for id, full := range r.disks.fullMounts(mounts) {
		s := all[id]
		s.FullMount = full
		all[id] = s
	}
	return all
}

func (c cgroup) readDenials(of tasklife.Container) (d denials) {
	events := "/memory.events"
	if c.v1 {
		events = "/memory.oom_control"
	}
	d.kills, _ = readNumber(c.memory+events, "oom_kill ")
	d.forks, _ = readNumber(c.pids+"/pids.events", "max ")
	if of.CPULimit > 0 {
		d.periods, _ = readNumber(c.quota+"/cpu.stat", "nr_periods ")
		d.throttled, _ = readNumber(c.quota+"/cpu.stat", "nr_throttled ")
	}
	return d
}

// processes returns some processes of the cgroup.
func (c cgroup) processes() (pids []int) {
	var buffer [4096]byte
	text, _ := proc.Read(c.cpu+"/cgroup.procs", buffer[:]) // the task may have ended
	for line := range bytes.FieldsSeq(text) {
		if pid, _ := strconv.Atoi(string(line)); pid > 0 && len(pids) < maxProcesses {
			pids = append(pids, pid)
		}
	}
	return pids
}

// exhaustedLimit returns the limit of a process that has its last file descriptor in use, or zero. The kernel gives out the lowest first.
func (r *Recorder) exhaustedLimit(pids []int) uint64 {
	for _, pid := range pids {
		var limit unix.Rlimit
		if unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &limit) != nil {
			continue
		}
		if _, err := os.Lstat(fmt.Sprintf("%s/%d/fd/%d", r.proc, pid, limit.Cur-1)); err == nil {
			return limit.Cur
		}
	}
	return 0
}
