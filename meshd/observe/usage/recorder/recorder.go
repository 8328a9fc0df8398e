// Package recorder measures the CPU time and memory usage of a node's tasks, and keeps their history in memory.
//
// A [Recorder] reads three files of each task's cgroup, so it puts no load on the Docker Engine. It forgets a task when the cgroup is gone.
// It also adds each sample to a time series of the task's service, which keeps the history of any number of replaced tasks in constant
// space.
package recorder

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Recorder measures the tasks of one node.
type Recorder struct {
	proc string
	log  *slog.Logger
	warn rate.Sometimes
	// Steps count from epoch on the monotonic clock. epoch is the last multiple of usage.Step before started, so that nodes with
	// synchronized clocks take their samples together.
	started, epoch time.Time
	wake           chan struct{}
	disks          disks

	mu       sync.Mutex
	mounts   []*mountinfo.Info
	tasks    map[string]*task   // by task ID
	services map[string]*series // by service ID
	// adopted has the IDs of the services that ran here before the recorder.
	adopted map[string]bool
}

type task struct {
	tasklife.Container
	cgroup cgroup
	// The readings of the last two samples. Both begin as the reading of Track.
	previous, last reading
	series         series
	// The readings that CPU has kept, at least a second apart.
	older, newer reading
	// denials are those of the last call of Shortages, and survived is set if that has found a new kill.
	denials  denials
	survived bool
	mounts   []mount
}

// New returns a recorder. proc is the mount point of procfs.
func New(proc string, log *slog.Logger) *Recorder {
	now := time.Now()
	return &Recorder{
		proc: proc, log: log, warn: rate.Sometimes{Interval: time.Hour}, wake: make(chan struct{}, 1),
		started: now, epoch: now.Add(-time.Duration(now.UnixNano()) % usage.Step),
		tasks: map[string]*task{}, services: map[string]*series{}, adopted: map[string]bool{},
	}
}

// Track measures a container until it exits. For a known task, it only updates the limits.
func (r *Recorder) Track(c tasklife.Container) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tasks[c.TaskID]; t != nil && t.ID == c.ID {
		t.Container = c
		return
	}
	group, err := r.cgroupOf(c)
	if err != nil {
		r.failed(c, err)
		return
	}
	first, err := group.read()
	if err != nil {
		r.failed(c, err)
		return
	}
	r.tasks[c.TaskID] = &task{Container: c, cgroup: group, previous: first, last: first, series: series{newest: r.step()}}
	if c.Started.Before(r.started) {
		r.adopted[c.ServiceID] = true
		r.tasks[c.TaskID].denials = group.readDenials(c) // their time is unknown
	}
	tick.Wake(r.wake)
}

func (r *Recorder) cgroupOf(c tasklife.Container) (cgroup, error) {
	text, err := os.ReadFile(filepath.Join(r.proc, strconv.Itoa(c.PID), "cgroup"))
	if err == nil && r.mounts == nil {
		r.mounts, err = cgroupMounts(r.proc)
	}
	if err != nil {
		return cgroup{}, err
	}
	return findCgroup(r.mounts, cgroupPaths(string(text), c.ID))
}

// failed forgets a task that has exited, and logs other errors.
func (r *Recorder) failed(c tasklife.Container, err error) {
	if isGone(err) {
		r.log.Debug("task has no cgroup", "task", c.TaskID, "error", err)
		delete(r.tasks, c.TaskID)
		return
	}
	r.warn.Do(func() { r.log.Warn("cannot measure task", "task", c.TaskID, "error", err) })
}

// Run takes samples until ctx ends. It has no timer while there are no tasks.
func (r *Recorder) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		}
		for busy := true; busy && tick.Sleep(ctx, usage.Step-time.Since(r.epoch)%usage.Step); {
			r.mu.Lock()
			r.record(r.step())
			busy = len(r.tasks) > 0
			r.mu.Unlock()
		}
	}
}

func (r *Recorder) step() int { return int(time.Since(r.epoch) / usage.Step) }

// record takes the samples that are due. Steps that an overloaded node has missed get the average since the last sample.
func (r *Recorder) record(now int) {
	for _, t := range r.tasks {
		if t.series.newest == now {
			continue
		}
		current, err := t.cgroup.read()
		if err != nil {
			r.failed(t.Container, err)
			continue
		}
		least := time.Second
		if t.previous == t.last { // the task has run for only a part of this step
			least = usage.Step
		}
		v := sample{float32(current.cpuSince(t.last, least)), float32(current.memory)}
		if r.services[t.ServiceID] == nil {
			r.services[t.ServiceID] = &series{}
		}
		for step := max(t.series.newest+1, oldestStep(now)); step <= now; step++ {
			t.series.add(step, v)
			r.services[t.ServiceID].add(step, v)
		}
		t.previous, t.last = t.last, current
	}
	maps.DeleteFunc(r.services, func(_ string, s *series) bool { return s.newest < oldestStep(now) })
}

// readTasks calls f with a new reading of each task of a service, or of all services if service is empty.
func (r *Recorder) readTasks(service string, f func(*task, reading)) {
	for _, t := range r.tasks {
		if service != "" && t.ServiceID != service {
			continue
		}
		if current, err := t.cgroup.read(); err != nil {
			r.failed(t.Container, err)
		} else {
			f(t, current)
		}
	}
}

// CPU returns how many processors the tasks of a service keep busy, and their number. Frequent calls get the average of a second or two.
func (r *Recorder) CPU(service string) (busy float64, tasks int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readTasks(service, func(t *task, current reading) {
		if t.newer.at.Before(t.previous.at) {
			t.older, t.newer = t.previous, t.last
		}
		if current.at.Sub(t.newer.at) >= time.Second {
			t.older, t.newer = t.newer, current
		}
		busy += current.cpuSince(t.older, time.Second)
		tasks++
	})
	return busy, tasks
}

// Counters has the processor time of a container since its start, and its memory in bytes.
type Counters struct {
	tasklife.Container
	CPU    time.Duration
	Memory uint64
}

// Counters reads the counters of all tasks.
func (r *Recorder) Counters() (all []Counters) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readTasks("", func(t *task, current reading) { all = append(all, Counters{t.Container, current.cpu, current.memory}) })
	return all
}

// ServeHTTP serves usage.NodePath.
func (r *Recorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	v := req.URL.Query()
	report := r.report(usage.Query{Service: v.Get("service"), History: v.Has("history"), Tasks: v["task"]})
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(report) // fails if the manager has disconnected
}

func (r *Recorder) report(q usage.Query) usage.NodeReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.step()
	r.record(now) // if Run is late, the history would end with a gap
	out := usage.NodeReport{Tasks: map[string]usage.Figures{}}
	r.readTasks(q.Service, func(t *task, current reading) {
		since := t.last
		if current.at.Sub(since.at) < usage.Step/2 {
			since = t.previous
		}
		f := usage.Figures{CPU: current.cpuSince(since, time.Second), Memory: current.memory, CPULimit: t.CPULimit, MemoryLimit: t.MemoryLimit}
		if slices.Contains(q.Tasks, t.TaskID) {
			f.History = t.series.history(now)
		}
		out.Tasks[t.TaskID] = f
	})
	if s := r.services[q.Service]; q.History && s != nil {
		out.History = s.history(now)
	}
	out.Interrupted = q.History && r.adopted[q.Service] && now < usage.Samples
	return out
}
