package swarmimport

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// containers returns the IDs of the containers of this swarm's running tasks, with their nodes.
func (b *bed) containers() map[string]string {
	b.t.Helper()
	nodes, err := b.here.NodeList(b.t.Context(), client.NodeListOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	names := map[string]string{}
	for _, n := range nodes.Items {
		names[n.ID] = n.Description.Hostname
	}
	out := map[string]string{}
	for _, t := range b.running("") {
		out[t.Status.ContainerStatus.ContainerID] = names[t.NodeID]
	}
	return out
}

// running returns the running tasks of a service here, or of all services.
func (b *bed) running(service string) []swarm.Task {
	b.t.Helper()
	filters := make(client.Filters).Add("desired-state", "running")
	if service != "" {
		filters = filters.Add("service", service)
	}
	tasks, err := b.here.TaskList(b.t.Context(), client.TaskListOptions{Filters: filters})
	if err != nil {
		b.t.Fatal(err)
	}
	var out []swarm.Task
	for _, t := range tasks.Items {
		if t.Status.State == swarm.TaskStateRunning {
			out = append(out, t)
		}
	}
	return out
}

// shows checks the mode, owner, kind of file system and content of files in the only task of a service here.
func (b *bed) shows(service string, files []string, want ...string) {
	b.t.Helper()
	tasks := b.running(service)
	if len(tasks) != 1 {
		b.t.Fatalf("%s has %d tasks", service, len(tasks))
	}
	id := tasks[0].Status.ContainerStatus.ContainerID
	engine := b.lab.EngineAPI(b.t, b.containers()[id])
	got := b.docker(engine, append([]string{"exec", id, "sample", "show"}, files...)...)
	if strings.TrimSpace(got) != strings.Join(want, "\n") {
		b.t.Errorf("%s has %v:\n%s\nwant:\n%s", service, files, got, strings.Join(want, "\n"))
	}
}

// writeData writes a file into a volume of the first node, as a database would.
func (b *bed) writeData(volume, text string) {
	b.t.Helper()
	dir := strings.TrimSpace(b.docker(b.old, "volume", "inspect", "--format", "{{.Mountpoint}}", volume))
	if err := os.WriteFile(filepath.Join(dir, "file"), []byte(text), 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// testNoSecretOnDisk searches the logs and the disks of all nodes for the values of secrets.
func (b *bed) testNoSecretOnDisk() {
	files := 0
	for _, root := range []string{"/run/meshd", "/var/lib/meshd-lab"} {
		err := filepath.WalkDir(filepath.Join(root, b.lab.Name()), func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return nil //nolint:nilerr // removed in the meantime
			}
			data, err := os.ReadFile(path)
			if err != nil {
				return nil //nolint:nilerr // removed in the meantime
			}
			files++
			for name, value := range b.secrets {
				if bytes.Contains(data, []byte(value)) {
					b.t.Errorf("%s contains secret %s", path, name)
				}
			}
			return nil
		})
		if err != nil {
			b.t.Fatal(err)
		}
	}
	if files == 0 {
		b.t.Fatal(fmt.Errorf("no file of lab %s", b.lab.Name()))
	}
}
