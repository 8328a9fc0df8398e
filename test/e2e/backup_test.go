package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/labname"
)

// TestRestore backs up a swarm under load, and then loses its only manager. Another machine at another address takes over from the
// backup. The worker reconnects by itself with its tasks, the lost node's tasks are restarted, and services answer with their secrets.
func TestRestore(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2ebackup"), "--nodes", "3", "--managers", "1")
	c.must("meshctl", "lab", "load", "--name", c.name, "../../build/sample.tar")
	c.mustDocker("node3", "swarm", "leave")
	dir := t.TempDir()
	secret, file, key := filepath.Join(dir, "secret"), filepath.Join(dir, "swarm.backup"), filepath.Join(dir, "key")
	for name, text := range map[string]string{secret: "opensesame", key: "correct horse"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.mustDocker("node1", "secret", "create", "password", secret)
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "back")
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "web", "--replicas", "4", "--network", "back",
		"--secret", "password", "--publish", "8080:8080", image)
	c.running("node1", "web", 4)

	changing := make(chan struct{})
	go func() {
		defer close(changing)
		for i := range 10 {
			c.docker("node1", "service", "update", "-d", "--label-add", fmt.Sprintf("round=%d", i), "web")
		}
	}()
	c.mesh("node1", "swarm", "backup", "--passphrase-file", key, file)
	<-changing
	kept := map[string]string{}
	for _, tk := range c.tasks("node1", "web") {
		if tk.Node == "node2" {
			kept[tk.ID] = tk.Name
		}
	}
	c.refused(c.meshctl("node3", "swarm", "restore", "--passphrase-file", key, file), "still works")
	c.must("meshctl", "lab", "kill", "--name", c.name, "node1")

	cut := filepath.Join(dir, "cut")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cut, data[:len(data)-10], 0o600); err != nil {
		t.Fatal(err)
	}
	c.refused(c.meshctl("node3", "swarm", "restore", "--passphrase-file", key, cut), "damaged or incomplete")
	if out := c.mustDocker("node3", "info", "--format", "{{.Swarm.LocalNodeState}}"); out != "inactive" {
		t.Errorf("after a refused restore the node is %s", out)
	}

	began := time.Now()
	c.mesh("node3", "swarm", "restore", "--passphrase-file", key, file)
	c.eventually("the lost manager is down", func() error {
		out := c.mustDocker("node3", "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
		if !strings.Contains(out, "node1 Down") || !strings.Contains(out, "node2 Ready") || !strings.Contains(out, "node3 Ready Leader") {
			return fmt.Errorf("node ls:\n%s", out)
		}
		return nil
	})
	c.eventually("the worker knows the new manager", func() error { // its state Ready may be that of the backup
		if out := c.mustDocker("node2", "info", "--format", "{{.Swarm.RemoteManagers}}"); !strings.Contains(out, c.address("node3")) {
			return fmt.Errorf("its managers are %s", out)
		}
		return nil
	})
	c.running("node3", "web", 4)
	t.Logf("all tasks run %.1f s after the restore began", time.Since(began).Seconds())
	for _, tk := range c.tasks("node3", "web") {
		delete(kept, tk.ID)
		if r := c.in(tk, "sample", "get", "-timeout", "5s", "-field", "hostname", "http://web:8080/"); r.code != 0 {
			t.Errorf("%s does not reach the service: %v", tk.Name, r)
		}
	}
	if len(kept) > 0 {
		t.Errorf("tasks of the worker were replaced: %v", kept)
	}
	for _, n := range []string{"node2", "node3"} {
		c.eventually("the published port answers on "+n, func() error {
			if r := c.outside("sample", "get", "-timeout", "2s", "-field", "hostname", "http://"+c.address(n)+":8080/"); r.code != 0 {
				return fmt.Errorf("get: %v", r)
			}
			return nil
		})
	}

	c.mustDocker("node3", "node", "rm", "--force", "node1")
	c.mustDocker("node3", "service", "update", "-d", "--replicas", "5", "web")
	c.running("node3", "web", 5)
}

// mesh runs a command of meshctl on a node. It must succeed.
func (c *cluster) mesh(node string, args ...string) {
	c.t.Helper()
	if r := c.meshctl(node, args...); r.code != 0 {
		c.t.Fatalf("meshctl %v on %s: %v", args, node, r)
	}
}
