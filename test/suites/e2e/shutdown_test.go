package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// testShutDown shuts a machine down cleanly. No call may fail, and other nodes must not consider the machine dead.
func testShutDown(t *testing.T, c *cluster, node string) {
	others := slices.DeleteFunc([]string{"node1", "node2", "node3", "node4"}, func(n string) bool { return n == node })
	asked := others[0]
	if c.hasTask(asked, node) != nil { // tasks do not return to a node that was cut off
		c.rebalanceTo(asked, node)
		c.mustDocker(asked, "service", "update", "-d", "--label-rm", "mesh.rebalance", "web")
	}
	c.mustDocker(asked, "network", "create", "-d", "overlay", "--attachable", "by-hand")
	c.mustDocker(node, "run", "-d", "--name", "by-hand", "--network", "by-hand", image)
	k := c.call(others...).vip(asked)
	k.callFor(time.Second)
	from := time.Now()
	c.must("meshctl", "lab", "stop", "--name", c.name, node)
	stopped := time.Since(from)
	if limit := patience / 2; stopped > limit {
		t.Errorf("the shutdown took %s, want less than %s: does the engine wait for its network driver?", stopped, limit)
	}
	c.eventually("its tasks run on other nodes", func() error {
		if n := len(c.tasks(asked, "web")); n != 6 {
			return fmt.Errorf("%d tasks run", n)
		}
		return readyNodes(c, asked, 3)
	})
	t.Logf("%s was shut down in %.1fs; its tasks ran on other nodes after %.1fs", node, stopped.Seconds(), time.Since(from).Seconds())
	k.callFor(2 * time.Second)
	k.none(from)
	history := c.mustDocker(asked, "node", "ps", "--no-trunc", "--format", "{{.Name}} {{.CurrentState}} {{.Error}}", node)
	if !strings.Contains(history, "Shutdown") || strings.Contains(history, "Running") {
		t.Errorf("the history of %s does not contain the shutdown of its tasks:\n%s", node, history)
	}
	for _, n := range others {
		lines, err := c.lab().Said(n, from)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range lines {
			if strings.Contains(line, "node unreachable") || strings.Contains(line, "may still send connections") {
				t.Errorf("%s does not recognize the regular shutdown: %s", n, line)
			}
		}
	}
	c.must("meshctl", "lab", "start", "--name", c.name, node)
	c.mustDocker(node, "rm", "by-hand")
	c.eventually("the container's network can be removed", func() error {
		if r := c.docker(asked, "network", "rm", "by-hand"); r.code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	c.eventually("the cluster is in the desired state again", func() error { return c.settled(asked, "web", 6) })
	k = c.call(others...).vip(asked)
	k.callFor(time.Second)
	from = time.Now()
	c.rebalanceTo(asked, node)
	k.callFor(2 * time.Second)
	k.none(from)
	c.mustDocker(asked, "service", "update", "-d", "--label-rm", "mesh.rebalance", "web")
}

// rebalanceTo turns on rebalancing for web, and waits until a task has moved to an empty node.
func (c *cluster) rebalanceTo(asked, node string) {
	c.t.Helper()
	c.mustDocker(asked, "service", "update", "-d", "--label-add", "mesh.rebalance=auto", "web")
	c.eventually("a task moves to the empty node", func() error {
		if err := c.hasTask(asked, node); err != nil {
			return err
		}
		return c.settled(asked, "web", 6)
	})
}

func (c *cluster) hasTask(asked, node string) error {
	tasks := c.tasks(asked, "web")
	if !slices.ContainsFunc(tasks, func(tk task) bool { return tk.Node == node }) {
		return fmt.Errorf("%s has none of %v", node, tasks)
	}
	return nil
}
