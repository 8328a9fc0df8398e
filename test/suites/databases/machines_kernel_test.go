package databases

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// process is an entry of /proc.
type process struct {
	pid, parent int
	name, state string
}

// readProcess reports false if the process has ended.
func readProcess(pid int) (process, bool) {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	stat := string(raw)
	end := strings.LastIndex(stat, ")")
	if err != nil || end < 0 {
		return process{}, false
	}
	p := process{pid: pid, name: stat[strings.Index(stat, "(")+1 : end]}
	_, err = fmt.Sscan(stat[end+1:], &p.state, &p.parent)
	return p, err == nil && p.state != "Z" && p.state != "X"
}

func processes() (all []process) {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // only fails for invalid patterns
	for _, dir := range dirs {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		if p, ok := readProcess(pid); ok {
			all = append(all, p)
		}
	}
	return all
}

// instance is a container as the kernel knows it, with one of its processes.
type instance struct {
	machine, container string
	pid                int
}

// instances returns the lab's containers that run one of the programs. All of them have lived at the same moment.
func (m *machines) instances(programs ...string) (all []instance) {
	path := regexp.MustCompile(m.lab.Cgroup(`(node\d+)`) + `/(\w{12})`)
	for _, p := range processes() {
		if !slices.Contains(programs, p.name) {
			continue
		}
		groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.pid)) // it may have ended
		if in := path.FindStringSubmatch(string(groups)); in != nil {
			all = append(all, instance{in[1], in[2], p.pid})
		}
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(all, func(i instance) bool {
		if _, lives := readProcess(i.pid); !lives || seen[i.machine+i.container] {
			return true
		}
		seen[i.machine+i.container] = true
		return false
	})
}

// watchServers fails the test if two servers run at once before stop is called.
func (m *machines) watchServers() (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
			if servers := m.instances("postgres"); len(servers) > 1 {
				m.t.Errorf("%s the kernel has several servers: %+v", time.Now().UTC().Format(time.TimeOnly), servers)
				return
			}
		}
	})
	return func() { cancel(); watcher.Wait() }
}

func (m *machines) server() instance {
	m.t.Helper()
	var servers []instance
	m.require("the database runs", func(context.Context) error {
		if servers = m.instances("postgres"); len(servers) != 1 {
			return fmt.Errorf("it has the servers %+v", servers)
		}
		return nil
	})
	return servers[0]
}

func (m *machines) home() string { return m.server().machine }

// freeze stops all processes of a machine until thaw is called, as a hypervisor does for a snapshot.
func (m *machines) freeze(machine string) (thaw func()) {
	first := m.lab.Nodes(m.t)[slices.Index(nodes, machine)].PID
	if first == 0 {
		m.t.Fatalf("%s is not running", machine)
	}
	family := map[int]bool{first: true}
	for again := true; again; time.Sleep(10 * time.Millisecond) {
		again = false
		for _, p := range processes() {
			if family[p.parent] && (!family[p.pid] || p.state == "R") {
				family[p.pid], again = true, true
				syscall.Kill(p.pid, syscall.SIGSTOP)
			}
		}
	}
	return func() {
		for pid := range family {
			syscall.Kill(pid, syscall.SIGCONT)
		}
	}
}
