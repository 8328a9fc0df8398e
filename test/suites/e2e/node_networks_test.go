package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// testNodeNetworks checks that each node creates its part of a node-local network for its first task, and removes it after the last one.
func testNodeNetworks(t *testing.T, c *cluster) {
	c.mustDocker("node1", "network", "create", "--driver", "bridge", "--scope", "swarm", "--attachable", "own")
	t.Cleanup(func() { c.docker("node1", "network", "rm", "own") })
	c.service("onown", 2, "--network", "own", "--replicas-max-per-node", "1", "--publish", "mode=host,published=8420,target=8080")
	for _, n := range c.nodes() {
		c.answers(n.Address + ":8420")
	}
	c.mustDocker("node2", "run", "-d", "--name", "byhand", "--network", "own", image)
	t.Cleanup(func() { c.docker("node2", "rm", "-f", "byhand") })
	c.reaches("node2", "byhand", "onown")
	c.refused(c.docker("node1", "network", "rm", "own"), "in use by service")
	c.mustDocker("node2", "rm", "-f", "byhand")
	c.mustDocker("node1", "service", "rm", "onown")
	c.eventually("node2 has removed the network", func() error {
		if names := c.mustDocker("node2", "network", "ls", "--format", "{{.Name}}"); strings.Contains(names, "own") {
			return fmt.Errorf("it has %q", names)
		}
		return nil
	})

	if r := c.on("node1", "ip", "link", "add", "link", "eth0", "name", "probe", "type", "macvlan"); r.code != 0 {
		t.Logf("this kernel has no macvlan: %v", r)
		return
	}
	c.on("node1", "ip", "link", "del", "probe")
	configure := func(node, addrs string) {
		c.mustDocker(node, "network", "create", "--config-only", "--subnet", "10.86.0.0/24", "--gateway", "10.86.0.1", "--ip-range", addrs, "--opt", "parent=eth0", "lan-config")
		t.Cleanup(func() { c.docker(node, "network", "rm", "lan-config") })
	}
	configure("node1", "10.86.0.64/28")
	c.mustDocker("node1", "network", "create", "--driver", "macvlan", "--scope", "swarm", "--config-from", "lan-config", "lan")
	t.Cleanup(func() { c.docker("node1", "network", "rm", "lan") })
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--restart-delay", "1s", "--name", "onlan", "--mode", "global", "--network", "lan", image)
	t.Cleanup(func() { c.docker("node1", "service", "rm", "onlan") })
	c.eventually("the task reports the missing configuration", func() error {
		out := c.mustDocker("node1", "service", "ps", "--no-trunc", "--format", "{{.Error}}", "onlan")
		if !strings.Contains(out, "configuration network lan-config not found on node node2") {
			return fmt.Errorf("service ps reports %q", out)
		}
		return nil
	})
	configure("node2", "10.86.0.80/28")
	c.running("node1", "onlan", 2)
	for _, tk := range c.tasks("node1", "onlan") {
		if tk.Node == "node1" {
			c.reaches("node1", tk.Name+"."+tk.ID, "10.86.0.80")
		}
	}
}
