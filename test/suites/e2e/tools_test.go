package e2e

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// testToolsSocket checks that a task that mounts the engine's socket reaches the swarm's API, also after a kill -9 of meshd.
func testToolsSocket(t *testing.T, c *cluster) {
	mount := "type=bind,source=/var/run/docker.sock,target=/docker.sock"
	c.create("tool", "--constraint", "node.role==manager", "--mount", mount, image)
	c.create("engine-tool", "--constraint", "node.role==manager", "--mount", mount, "--container-label", "mesh.engine-socket=true", image)
	ask := func(service string) result {
		c.running("node1", service, 1)
		tk := c.tasks("node1", service)[0]
		return c.on(tk.Node, "docker", "--host", fmt.Sprintf("unix:///proc/%d/root/docker.sock", c.pid(tk)), "node", "ls", "--format", "{{.Hostname}}")
	}
	if r := ask("tool"); !strings.Contains(r.out, "node1") {
		t.Errorf("the task does not reach the swarm: %v", r)
	}
	c.refused(ask("engine-tool"), "This node is not a swarm manager")
	before := c.tasks("node1", "tool")[0]
	c.signal("node1", lab.Meshd, syscall.SIGKILL)
	c.must("meshctl", "lab", "start", "--name", c.name, "node1")
	c.eventually("the task reaches the swarm again", func() error {
		if r := ask("tool"); !strings.Contains(r.out, "node1") {
			return fmt.Errorf("docker node ls: %v", r)
		}
		return nil
	})
	if after := c.tasks("node1", "tool")[0]; after != before {
		t.Errorf("the task was replaced: %v, then %v", before, after)
	}
	c.mustDocker("node1", "service", "rm", "tool", "engine-tool")
}

// occupy runs a program that listens on a port of a node, until the returned function is called.
func (c *cluster) occupy(node string, port int) (free func()) {
	c.t.Helper()
	r := c.on(node, "sh", "-c", "$0 bench-serve -listen 0.0.0.0:$1 </dev/null >/dev/null 2>&1 & echo $!", filepath.Join(c.bin, "sample"), strconv.Itoa(port))
	if _, err := strconv.Atoi(r.out); err != nil {
		c.t.Fatalf("another program on port %d: %v", port, r)
	}
	c.eventually("the program is listening", func() error {
		if r := c.on(node, "ss", "-lnt", fmt.Sprintf("sport = :%d", port)); !strings.Contains(r.out, strconv.Itoa(port)) {
			return fmt.Errorf("ss: %v", r)
		}
		return nil
	})
	return func() { c.on(node, "kill", r.out) }
}

// testTakenPorts checks that a node cannot join while another program uses one of its ports. The error contains the program, and nothing is left behind.
func testTakenPorts(t *testing.T, c *cluster, node, token, manager string) {
	for port, want := range map[int]string{7946: "port 7946/tcp is in use on this machine by sample", 2377: "port 2377/tcp is in use on this machine by sample"} {
		free := c.occupy(node, port)
		c.refused(c.docker(node, "swarm", "join", "--token", token, manager), want)
		if port == 2377 { // a new swarm chooses another gossip port
			c.refused(c.docker(node, "swarm", "init", "--advertise-addr", c.address(node)), want)
		}
		free()
		c.eventually("the port is free again", func() error {
			if r := c.on(node, "ss", "-lnt", fmt.Sprintf("sport = :%d", port)); strings.Contains(r.out, strconv.Itoa(port)) {
				return fmt.Errorf("ss: %v", r)
			}
			return nil
		})
	}
	if out := c.mustDocker("node1", "node", "ls", "--format", "{{.Hostname}}"); out != "node1" {
		t.Errorf("after failed joins, the swarm has the nodes %q", out)
	}
}
