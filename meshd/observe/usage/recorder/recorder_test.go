package recorder

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

const (
	mountsV2 = "1 0 0:1 / DIR/v2 rw - cgroup2 cgroup2 rw\n"
	mountsV1 = "2 0 0:2 / DIR/cpu rw - cgroup cgroup rw,cpu,cpuacct\n3 0 0:3 / DIR/memory rw - cgroup cgroup rw,memory\n"
)

// machine is a recorder with procfs and cgroups in a temporary directory.
type machine struct {
	*Recorder
	t *testing.T
}

func newMachine(t *testing.T, mounts string) machine {
	m := machine{New(t.TempDir(), slog.New(slog.DiscardHandler)), t}
	m.write("self/mountinfo", strings.ReplaceAll(mounts, "DIR", m.proc))
	return m
}

func (m machine) write(name, text string) {
	path := filepath.Join(m.proc, name)
	os.MkdirAll(filepath.Dir(path), 0o755)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		m.t.Fatal(err)
	}
}

func (m machine) set(cgroup string, cpu time.Duration, memory int) {
	m.write("v2/"+cgroup+"/cpu.stat", fmt.Sprintf("usage_usec %d\nuser_usec 1\n", cpu.Microseconds()))
	m.write("v2/"+cgroup+"/memory.current", fmt.Sprintln(memory+50))
	m.write("v2/"+cgroup+"/memory.stat", "active_file 7\ninactive_file 50\n")
}

func (m machine) start(id string, at time.Time) {
	m.write("7/cgroup", "0::/"+id+"\n")
	m.set(id, 0, 100)
	m.Track(tasklife.Container{ID: id, PID: 7, Started: at, TaskID: id, ServiceID: "web"})
}

func (m machine) exit(id string) { os.RemoveAll(filepath.Join(m.proc, "v2", id)) }

func (m machine) ask(q usage.Query) (out usage.NodeReport) {
	w := httptest.NewRecorder()
	m.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?"+q.Encode(), nil))
	if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil {
		m.t.Fatal(err)
	}
	return out
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestCgroupLayouts(t *testing.T) {
	const v1 = "4:memory:/docker/abc\n2:cpu,cpuacct:/docker/abc\n1:name=systemd:/docker/abc\n"
	for name, c := range map[string]struct{ mounts, cgroup, want string }{
		"v2 with cgroupfs":     {mountsV2, "0::/docker/abc\n", "1s 100"},
		"v2 with systemd":      {mountsV2, "0::/system.slice/docker-abc.scope\n", "2s 200"},
		"systemd in container": {mountsV2, "0::/system.slice/docker-abc.scope/init.scope\n", "2s 200"},
		"mounted subtree":      {strings.Replace(mountsV2, " / ", " /outer ", 1), "0::/outer/docker/abc\n", "1s 100"},
		"v1":                   {mountsV1, v1, "3s 300"},
		"hybrid":               {mountsV2 + mountsV1, v1 + "0::/docker/abc\n", "3s 300"},
		"v1 without memory":    {mountsV1, "2:cpu,cpuacct:/docker/abc\n", "3s 0"},
		"v2 without memory":    {mountsV2, "0::/bare/abc\n", "4s 0"},
		"reused PID":           {mountsV2, "0::/docker\n", ""},
	} {
		m := newMachine(t, c.mounts)
		m.write("7/cgroup", c.cgroup)
		m.set("docker", time.Hour, 900)
		m.set("docker/abc", time.Second, 100)
		m.set("system.slice/docker-abc.scope", 2*time.Second, 200)
		m.write("cpu/docker/abc/cpuacct.usage", "3000000000\n")
		m.write("memory/docker/abc/memory.usage_in_bytes", "340\n")
		m.write("memory/docker/abc/memory.stat", "inactive_file 1\ntotal_inactive_file 40\n")
		m.write("v2/bare/abc/cpu.stat", "usage_usec 4000000\n")
		m.Track(tasklife.Container{ID: "abc", PID: 7})
		got := ""
		for _, n := range m.Counters() {
			got = fmt.Sprint(n.CPU, n.Memory)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestServiceKeepsThePastOfReplacedTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t, mountsV2)
		go m.Run(t.Context())
		m.start("old", time.Now())
		m.set("old", 5*time.Second, 300)
		pass(usage.Step)
		m.exit("old")
		pass(2*usage.Step + usage.Step/2)
		m.start("a", time.Now())
		m.start("b", time.Now())
		m.set("a", 10*time.Second, 200)
		pass(usage.Step / 2)
		want := usage.NodeReport{
			Tasks: map[string]usage.Figures{
				"a": {CPU: 2, Memory: 200, History: usage.History{CPU: []float32{1}, Memory: []uint64{200}}},
				"b": {Memory: 100},
			},
			History: usage.History{CPU: []float32{0.5, 0, 0, 1}, Memory: []uint64{300, 0, 0, 300}},
		}
		if diff := cmp.Diff(want, m.ask(usage.Query{Service: "web", History: true, Tasks: []string{"a"}})); diff != "" {
			t.Error(diff)
		}
		if got := m.ask(usage.Query{Service: "db", History: true}); len(got.Tasks)+len(got.History.CPU) > 0 {
			t.Errorf("another service has %+v, want nothing", got)
		}
	})
}

func TestCrashLoopNeedsConstantSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t, mountsV2)
		go m.Run(t.Context())
		for i := range 40 {
			m.start(strconv.Itoa(i), time.Now())
			pass(2 * time.Minute)
			m.exit(strconv.Itoa(i))
		}
		if len(m.tasks) != 1 {
			t.Errorf("%d tasks are kept, want 1", len(m.tasks))
		}
		q := usage.Query{Service: "web", History: true}
		if got := m.ask(q).History.Memory; !slices.Equal(got, slices.Repeat([]uint64{100}, usage.Samples)) {
			t.Errorf("got %v, want 100 for one hour", got)
		}
		pass(2 * usage.Span)
		if len(m.services) != 1 {
			t.Error("the recorder has woken up without tasks")
		}
		if got := m.ask(q).History; got.CPU != nil || len(m.services) > 0 {
			t.Errorf("got %v of %d services, want them expired", got, len(m.services))
		}
	})
}

func TestMissedStepsAndRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t, mountsV2)
		m.start("a", time.Now().Add(-time.Minute))
		q := usage.Query{Service: "web", History: true}
		m.write("v2/a/cpu.stat", "")
		pass(usage.Step)
		if got := m.ask(q); len(got.Tasks) > 0 {
			t.Errorf("got %+v of an unreadable cgroup", got)
		}
		m.set("a", 15*time.Second, 100)
		pass(2 * usage.Step)
		if got := m.ask(q); !got.Interrupted || !slices.Equal(got.History.CPU, []float32{0.5, 0.5, 0.5}) {
			t.Errorf("got %+v, want an interrupted history of three times 0.5", got)
		}
		pass(usage.Span)
		if m.ask(q).Interrupted {
			t.Error("the history is still interrupted an hour after the restart")
		}
	})
}

// A container can choose the names of the cgroups below its own.
func FuzzCgroupPaths(f *testing.F) {
	f.Add("../abc:memory:/x")
	f.Fuzz(func(t *testing.T, below string) {
		got := cgroupPaths("0::/docker/abc/"+below, "abc")
		if !strings.Contains(below, "\n") && (len(got) != 1 || got[""] != "/docker/abc") { // the kernel refuses newlines
			t.Errorf("got %q", got)
		}
	})
}

// BenchmarkSample measures one sample of one task, with the real cgroup of this process.
// It takes 0.10 ms on a 2.0 GHz Xeon with cgroup v1.
func BenchmarkSample(b *testing.B) {
	r := New("/proc", slog.New(slog.DiscardHandler))
	r.Track(tasklife.Container{ID: "/", PID: os.Getpid()}) // matches the first level of any path
	all := r.Counters()
	if len(all) != 1 || all[0].CPU == 0 || all[0].Memory == 0 {
		b.Skipf("this process has no cgroup with both counters: %+v", all)
	}
	b.ReportAllocs()
	for step := r.step() + 1; b.Loop(); step++ {
		r.record(step)
	}
}

func TestCPUIsFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t, mountsV2)
		go m.Run(t.Context())
		m.start("a", time.Now())
		pass(time.Minute + time.Second)
		m.CPU("web")
		m.set("a", 2*time.Second, 0)
		pass(time.Second)
		for range 2 {
			if busy, tasks := m.CPU("web"); busy != 2 || tasks != 1 {
				t.Errorf("got %v processors of %d tasks, want 2 of 1", busy, tasks)
			}
		}
	})
}
