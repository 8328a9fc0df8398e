package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/test/support/labname"
)

// fenceLab has a fenced service with a replica on each node, so that one wait for the leases covers several faults. Each replica locks its
// file in a directory that all nodes share.
type fenceLab struct {
	*cluster
	dir   string
	names []string // of the nodes, managers first
}

// TestFence checks that no replica of a fenced service ever runs twice, and that each comes back by itself.
func TestFence(t *testing.T) {
	requireMachine(t)
	f := fenceLab{dir: t.TempDir(), names: []string{"node1", "node2", "node3", "node4", "node5"}}
	f.cluster = up(t, labname.Of("e2efence"), "--nodes", "5", "--managers", "3")
	f.loadSample()
	f.refused(f.docker("node1", "service", "create", "-d", "--no-resolve-image", "--label", "mesh.fence=maybe", image),
		"must be true or false")
	if pids := f.guards("node4"); len(pids) > 0 {
		t.Errorf("a node without fenced tasks has the guard processes %v", pids)
	}
	// A clean exit after the stop signal must not count as a completion, which this restart policy would not replace.
	f.mustDocker("node1", "service", "create", "-d", "--no-resolve-image", "--name", "db", "--replicas", "5", "--label", "mesh.fence=true",
		"--restart-condition", "on-failure", "--stop-signal", "SIGINT", "--user", "0", "--mount", "type=bind,target=/data,source="+f.dir,
		"--env", "SLOT={{.Task.Slot}}", image, "sample", "lock", "/data/$SLOT")
	f.running("node1", "db", 5)
	f.eventually("a node with a fenced task has one guard", func() error { // the process sets its name after its start
		if pids := f.guards("node4"); len(pids) != 1 {
			return fmt.Errorf("processes %v", pids)
		}
		return nil
	})
	for _, step := range []struct {
		name string
		run  func(fenceLab)
	}{
		{"leader and worker cut off, meshd restarted", fenceLab.cutOff},
		{"meshd frozen and killed", fenceLab.freezeAndKill},
		{"quorum lost", fenceLab.loseQuorum},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(fenceLab{f.sub(t), f.dir, f.names}) }) {
			return
		}
	}
	t.Run("guards exit with the service", func(t *testing.T) {
		c := f.sub(t)
		c.mustDocker("node1", "service", "rm", "db")
		for _, node := range f.names {
			c.eventually(node+" has no guard", func() error {
				if pids := f.guards(node); len(pids) > 0 {
					return fmt.Errorf("processes %v", pids)
				}
				return nil
			})
		}
	})
}

func (f fenceLab) cutOff() {
	leader := f.leader("node1")
	asked := slices.DeleteFunc(slices.Clone(f.names[:3]), func(n string) bool { return n == leader })[0]
	before := f.tasks(asked, "db")
	f.signal("node5", lab.Meshd, syscall.SIGTERM)
	f.must("meshctl", "lab", "start", "--name", f.name, "node5")
	f.must("meshctl", "lab", "partition", "--name", f.name, leader, "node4")
	f.replaced(asked, before, leader, "node4")
	f.must("meshctl", "lab", "heal", "--name", f.name)
	f.recovered()
}

func (f fenceLab) freezeAndKill() {
	before := f.tasks("node1", "db")
	managers := slices.DeleteFunc(slices.Clone(before), func(tk task) bool { return !slices.Contains(f.names[:3], tk.Node) })
	frozen := managers[0].Node
	asked := slices.DeleteFunc(slices.Clone(f.names[:3]), func(n string) bool { return n == frozen })[0]
	send := func(sig syscall.Signal) {
		for _, daemon := range []string{lab.Meshd, lab.Engine} {
			if err := f.lab().Signal(f.t.Context(), frozen, daemon, sig); err != nil {
				f.t.Fatal(err)
			}
		}
	}
	send(syscall.SIGSTOP)
	f.signal("node5", lab.Meshd, syscall.SIGKILL)
	f.replaced(asked, before, frozen, "node5")
	send(syscall.SIGCONT)
	f.must("meshctl", "lab", "start", "--name", f.name, "node5")
	f.recovered()
}

func (f fenceLab) loseQuorum() {
	before := f.tasks("node1", "db")
	f.must("meshctl", "lab", "partition", "--name", f.name, "node1", "node2")
	f.eventually("all replicas have stopped", func() error {
		for _, tk := range before {
			if events := f.events(tk); !strings.HasSuffix(events, "stop") {
				return fmt.Errorf("%s: %s", tk.Name, events)
			}
		}
		return nil
	})
	f.must("meshctl", "lab", "heal", "--name", f.name)
	f.replaced("node1", before, f.names...)
}

// recovered waits until each manager lists all nodes as ready. A manager that was away can be ready before it has caught up with the
// leader, and the next fault needs it for the quorum.
func (f fenceLab) recovered() {
	f.t.Helper()
	for _, manager := range f.names[:3] {
		f.eventually(manager+" lists all nodes as ready", func() error { return readyNodes(f.cluster, manager, len(f.names)) })
	}
}

// replaced waits until the tasks on some nodes were replaced. They must have stopped cleanly before, and all others must still run.
func (f fenceLab) replaced(asked string, before []task, nodes ...string) {
	f.t.Helper()
	for _, node := range nodes {
		if len(nodes) < len(f.names) && !slices.ContainsFunc(before, func(tk task) bool { return tk.Node == node }) {
			f.t.Fatalf("%s has none of the tasks %v", node, before)
		}
	}
	f.eventually("new copies run", func() error {
		now := f.tasks(asked, "db")
		for _, tk := range before {
			if lost := slices.Contains(nodes, tk.Node); lost == slices.Contains(now, tk) || len(now) != len(before) {
				return fmt.Errorf("want new tasks only for %v; before: %v, now: %v", nodes, before, now)
			}
		}
		return nil
	})
	for _, tk := range before {
		f.eventually(tk.Name+" has run once at a time", func() error {
			if events := f.events(tk); strings.ReplaceAll(events, "start stop ", "") != "start" {
				return fmt.Errorf("got %q, want a stop between all starts", events)
			}
			return nil
		})
		state := f.mustDocker(asked, "inspect", "--type", "task", "--format", "{{.Status.State}} {{.Status.Err}}", tk.ID)
		if want := "shutdown " + fence.Stopped; slices.Contains(nodes, tk.Node) && state != want {
			f.t.Errorf("task %s is %q, want %q", tk.ID, state, want)
		}
	}
}

func (f fenceLab) guards(node string) []int {
	pids, _ := f.lab().Processes(node, "mesh-fence") // fails if there are none
	return pids
}

// events returns what all tasks of a replica have written to its file.
func (f fenceLab) events(tk task) string {
	text, _ := os.ReadFile(filepath.Join(f.dir, strings.TrimPrefix(tk.Name, "db.")))
	return strings.Join(strings.Fields(string(text)), " ")
}
