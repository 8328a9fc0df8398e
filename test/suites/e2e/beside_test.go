package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// engine runs the official client against a node's engine, which is in a Docker swarm.
func (c *cluster) engine(node string, args ...string) string {
	c.t.Helper()
	for _, n := range c.nodes() {
		if n.Name != node {
			continue
		}
		r := c.runEnv("docker", []string{"DOCKER_HOST=unix://" + strings.TrimPrefix(n.Engine, "unix://")}, append([]string{"docker"}, args...)...)
		if r.code != 0 {
			c.t.Fatalf("docker (engine of %s) %s: %v", node, strings.Join(args, " "), r)
		}
		return r.out
	}
	c.t.Fatalf("lab %s has no node %s", c.name, node)
	return ""
}

// TestBesideDockerSwarm runs both swarms on the same engines, with the same names, until the Docker swarm is gone.
func TestBesideDockerSwarm(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := up(t, labname.Of("e2ebeside"), "--nodes", "2", "--managers", "1", "--beside-swarm")
	c.loadSample()
	docker := func(name string) {
		c.engine("node1", "network", "create", "-d", "overlay", "--attachable", name)
		c.engine("node1", "service", "create", "-q", "-d", "--no-resolve-image", "--name", name, "--mode", "global", "--endpoint-mode", "dnsrr", "--network", name, image)
	}
	ours := func(name, port string) {
		c.mustDocker("node1", "network", "create", "-d", "overlay", "--attachable", name)
		c.mustDocker("node1", "service", "create", "-q", "-d", "--name", name, "--mode", "global", "--network", name, "--publish", port+":8080", image)
	}
	docker("old")
	ours("old", "8080")
	ours("new", "8081")
	docker("new") // the worker gets this network when it already has ours
	c.bothRun()
	for _, node := range []string{"node1", "node2"} {
		if got := c.mustDocker(node, "network", "ls", "--filter", "driver=overlay", "--format", "{{.Name}}"); strings.Join(strings.Fields(got), " ") != "ingress new old" {
			t.Errorf("networks of %s: %s", node, got)
		}
		if got := c.mustDocker(node, "network", "inspect", "new", "--format", "{{.IPAM.Driver}} {{len .Containers}}"); got != "default 1" {
			t.Errorf("network new on %s: %s", node, got)
		}
	}
	id := c.mustDocker("node2", "run", "-d", "--name", "guest", "--network", "old", image)
	c.finds("node1", c.mustDocker("node1", "ps", "-q", "--filter", "network=old"), id, "guest")
	c.reaches("node2", "guest", "old")
	c.noProblems()

	for _, daemons := range [][]string{{lab.Engine}, {lab.Meshd, lab.Engine}, {lab.Engine, lab.Meshd}} {
		for _, d := range daemons {
			c.signal("node2", d, syscall.SIGTERM)
		}
		c.must("meshctl", "lab", "start", "--name", c.name, "node2")
		c.bothRun()
	}

	var before string
	c.eventually("node2 runs both tasks", func() error { // the manager may still count those from before the restart
		before = c.mustDocker("node2", "ps", "-q", "--no-trunc", "--filter", "label=mesh.task")
		if len(strings.Fields(before)) != 2 {
			return fmt.Errorf("containers: %q", before)
		}
		return nil
	})
	c.engine("node2", "swarm", "leave", "--force")
	c.engine("node1", "swarm", "leave", "--force")
	c.answer()
	if after := c.mustDocker("node2", "ps", "-q", "--no-trunc"); after != before {
		t.Errorf("node2 had the tasks %s, and has the containers %s", before, after)
	}
	c.signal("node2", lab.Engine, syscall.SIGTERM)
	c.must("meshctl", "lab", "start", "--name", c.name, "node2")
	c.answer()
}

// bothRun waits until the services of both swarms run on both nodes.
func (c *cluster) bothRun() {
	c.t.Helper()
	c.eventually("the Docker swarm's tasks run", func() error {
		if got := c.engine("node1", "service", "ls", "--format", "{{.Name}} {{.Replicas}}"); strings.Count(got, "2/2") != 2 {
			return fmt.Errorf("services: %s", got)
		}
		return nil
	})
	c.answer()
}

// answer waits until meshd's tasks run and answer on both nodes.
func (c *cluster) answer() {
	c.t.Helper()
	c.eventually("meshd's tasks run", func() error {
		if got := c.docker("node1", "service", "ls", "--format", "{{.Name}} {{.Replicas}}"); strings.Count(got.out, "2/2") != 2 {
			return fmt.Errorf("services: %v", got)
		}
		return nil
	})
	for _, node := range []string{"node1", "node2"} {
		for _, port := range []string{"8080", "8081"} {
			c.eventually(node+" answers on port "+port, func() error {
				if r := c.outside("sample", "get", "-timeout", "2s", "-field", "hostname", "http://"+c.address(node)+":"+port+"/"); r.code != 0 {
					return fmt.Errorf("%v", r)
				}
				return nil
			})
		}
	}
}
