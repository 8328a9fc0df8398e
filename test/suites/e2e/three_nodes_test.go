package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/need"
)

// TestThreeNodes is the cluster of make test. It needs only the machine's own Docker Engine and the sample image.
func TestThreeNodes(t *testing.T) {
	need.Lab(t)
	labs.wait(t)
	c := up(t, labname.Of("e2ethree"), "--nodes", "3", "--managers", "3")
	c.loadSample()
	for _, step := range []struct {
		name string
		run  func(*testing.T, *cluster)
	}{
		{"deploy", deployOnThreeNodes},
		{"overlay", testTasksReachEachOther},
		{"isolation", testIsolation},
		{"names", testNames},
		{"virtual IP", testVIP},
		{"ingress", testRoutingMesh},
		{"update", testUpdateLosesNoCall},
		{"power cut", testPowerCutOfLeader},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, c.sub(t)) }) {
			return // later steps build on earlier ones
		}
	}
}

func deployOnThreeNodes(_ *testing.T, c *cluster) {
	for _, network := range []string{"front", "back"} {
		c.mustDocker("node1", "network", "create", "--driver", "overlay", network)
	}
	create := func(args ...string) {
		c.mustDocker("node1", slices.Concat([]string{"service", "create", "-q", "--no-resolve-image", "--update-monitor", "100ms"}, args)...)
	}
	create("--name", "web", "--network", "front", "--replicas", "3", "--restart-delay", "1s", "-p", "8080:8080", "-p", "9000:9000/udp", image)
	create("--name", "api", "--network", "front", "--network", "back", "--replicas", "2", image)
	create("--name", "pinned", "--network", "back", "--constraint", "node.hostname==node3", image)
}

func testTasksReachEachOther(t *testing.T, c *cluster) {
	nodes := map[string]bool{}
	for _, from := range c.tasks("node1", "web") {
		nodes[from.Node] = true
		c.gives(from, 2, "tasks.api")
		for _, addr := range c.gives(from, 3, "tasks.web") {
			if r := c.in(from, "sample", "get", "http://"+addr+":8080/"); r.code != 0 {
				t.Errorf("the task on %s calls %s: %v", from.Node, addr, r)
			}
		}
	}
	if len(nodes) != 3 {
		t.Errorf("the tasks run on %v, want one on each node", nodes)
	}
}

func testUpdateLosesNoCall(t *testing.T, c *cluster) {
	calls := c.call("node1", "node2", "node3")
	from := time.Now()
	calls.callFor(time.Second)
	c.mustDocker("node1", "service", "update", "-q", "--no-resolve-image", "--image", "meshd/sample:2", "web")
	c.running("node1", "web", 3)
	calls.none(from)
	for _, tk := range c.tasks("node1", "web") {
		if got := c.mustDocker(tk.Node, "inspect", "--format", `{{index .Config.Labels "meshd.sample.version"}}`, tk.Name+"."+tk.ID); got != "2" {
			t.Errorf("%s runs version %s after the update, want 2", tk.Name, got)
		}
	}
}

func testPowerCutOfLeader(_ *testing.T, c *cluster) {
	dead := c.leader("node1")
	alive := c.other(dead)
	c.must("meshctl", "lab", "kill", "--name", c.name, dead)
	c.eventually("all tasks run on the other nodes", func() error {
		tasks := c.tasks(alive, "web")
		if len(tasks) != 3 || slices.ContainsFunc(tasks, func(tk task) bool { return tk.Node == dead }) {
			return fmt.Errorf("the running tasks are %v", tasks)
		}
		return nil
	})
	calls := c.call(alive)
	calls.callFor(time.Second)
	from := calls.calm(time.Second)

	c.must("meshctl", "lab", "start", "--name", c.name, dead)
	c.eventually("the node is back", func() error { return readyNodes(c, dead, 3) })
	c.answers(c.address(dead) + ":8080")
	calls.callFor(time.Second)
	calls.none(from)
}
