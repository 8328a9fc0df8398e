package render

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/store"
)

// DNS has to have the same name as the task's container.
func TestHostNamesWithPlaceholders(t *testing.T) {
	for given, want := range map[string]string{
		"db": "db", "{{.Node.Hostname}}-{{.Task.Slot}}": "host1-2",
		"{{.Service.Name}}.{{.Task.ID}}.{{.Node.ID}}": "web.w9.n1", "{{.Task.Name}}": "web.2.w9",
		"{{.Nothing}}": "", `{{printf "%9999999999d" 1}}`: "", "{{": "",
	} {
		w := dispatchertest.New(t)
		w.Change(func(tx *store.Tx) {
			spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Hostname: given}}
			tx.Create(&store.Spec{ServiceID: "web", Number: 2, Template: spec})
			n := *tx.Node("n1")
			n.Description.Hostname = "host1"
			tx.Update(&n)
			task := &store.Task{SpecVersion: 2}
			task.ID, task.ServiceID, task.NodeID, task.Slot = "w9", "web", "n1", 2
			tx.Create(task)
		})
		w.Store.View(func(v *store.View) {
			got, claimed := hostname(v, v.Task("w9"))
			if got != want || claimed != (want == "host1-2") {
				t.Errorf("%q expands to %q, claimed: %t; want %q", given, got, claimed, want)
			}
		})
	}
}

// A hostname that another node had first must not resolve to this node or its tasks.
func TestTakenHostnameIsNoName(t *testing.T) {
	w := dispatchertest.New(t)
	w.Change(func(tx *store.Tx) {
		n := *tx.Node("n1")
		n.Description.Hostname = store.MarkHostname("db1")
		tx.Update(&n)
		for i, given := range []string{"{{.Node.Hostname}}-{{.Task.Slot}}", "{{.Service.Name}}-{{.Task.Slot}}", "db"} {
			spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Hostname: given}}
			tx.Create(&store.Spec{ServiceID: "web", Number: uint64(i + 2), Template: spec})
			task := &store.Task{SpecVersion: uint64(i + 2)}
			task.ID, task.ServiceID, task.NodeID, task.Slot = fmt.Sprint("w", i), "web", "n1", 2
			tx.Create(task)
		}
	})
	w.Store.View(func(v *store.View) {
		if name := Node(v.Node("n1")).Hostname; name != "" {
			t.Errorf("other nodes are told the hostname %q", name)
		}
		for i, want := range []string{"", "web-2", "db"} {
			if got, _ := hostname(v, v.Task(fmt.Sprint("w", i))); got != want {
				t.Errorf("task %d has hostname %q, want %q", i, got, want)
			}
		}
	})
}

// A node chooses its hostname, but it must not be able to claim the name of an external host.
func TestHostNamesThatNodesClaim(t *testing.T) {
	for _, c := range []struct {
		given, node string
		want        string
		claimed     bool
	}{
		{"{{.Node.Hostname}}", "db", "db", true},
		{"{{.Node.Hostname}}", "api.example.com", "", false},
		{"{{.Node.Hostname}}.example.com", "api", "", false},
		{"{{.Service.Name}}-{{.Node.Platform.OS}}", "db", "web-example", true},
		{"{{.Service.Name}}.{{.Node.Platform.OS}}", "db", "", false},
		{"{{.Node.Hostname}}", "a b", "", false},
		{"{{.Node.Hostname}}", strings.Repeat("a", 64), "", false},
		{"{{.Service.Name}}-{{.Task.Slot}}.example.com", "api", "web-2.example.com", false},
		{"db.example.com", "api", "db.example.com", false},
	} {
		w := dispatchertest.New(t)
		w.Change(func(tx *store.Tx) {
			tx.Create(&store.Spec{ServiceID: "web", Number: 2, Template: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Hostname: c.given}}})
			n := *tx.Node("n1")
			n.Description.Hostname, n.Description.Platform.OS = c.node, "example"
			tx.Update(&n)
			task := &store.Task{SpecVersion: 2}
			task.ID, task.ServiceID, task.NodeID, task.Slot = "w9", "web", "n1", 2
			tx.Create(task)
		})
		w.Store.View(func(v *store.View) {
			if name, claimed := hostname(v, v.Task("w9")); name != c.want || claimed != c.claimed {
				t.Errorf("%q on node %q expands to %q, claimed: %t", c.given, c.node, name, claimed)
			}
		})
	}
}
