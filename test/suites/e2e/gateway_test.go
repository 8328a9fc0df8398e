package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// TestWaysOut tests the default route of containers that are also on networks of the engine, and of containers on internal networks.
// From Engine 29, node1 has the firewall backend nftables.
func TestWaysOut(t *testing.T) {
	requireMachine(t)
	c := prepare(t, labname.Of("e2e-ways"))
	if strings.Contains(c.must(lab.Engine, "--help"), "--firewall-backend") {
		c.wrap(lab.Engine)("node1", "--firewall-backend=nftables")
	}
	c.up("--nodes", "2", "--managers", "1", "--engine-bridge")
	c.loadSample()
	for _, step := range []struct {
		name string
		run  func(*testing.T, *cluster)
	}{
		{"beside the engine's networks", testBesideEngineNetworks},
		{"ports of plain containers", testPlainNeighbours},
		{"internal networks", testInternalNetworks},
		{"settings of builds", testBuildSettings},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, c.sub(t)) }) {
			return
		}
	}
}

// gateway returns the gateway of a container's default route, or "" if it has none.
func (c *cluster) gateway(node, container string) string {
	c.t.Helper()
	pid := c.mustDocker(node, "inspect", "--format", "{{.State.Pid}}", container)
	r := c.on(node, "nsenter", "-t", pid, "-n", "ip", "route", "show", "default")
	if r.code != 0 {
		c.t.Fatalf("routes of %s: %v", container, r)
	}
	f := strings.Fields(r.out)
	if len(f) < 3 {
		return ""
	}
	return f[2]
}

// leadsTo waits until a container answers on a published port.
func (c *cluster) leadsTo(node, port, id string) {
	c.t.Helper()
	c.eventually("port "+port+" of "+node+" answers", func() error {
		r := c.outside("sample", "get", "-timeout", "2s", "-field", "hostname", "http://"+c.address(node)+":"+port+"/")
		if r.code != 0 || !strings.HasPrefix(id, r.out) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

func testBesideEngineNetworks(t *testing.T, c *cluster) {
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--attachable", "open")
	// Before version 28, the order of the networks' names decides which of them has the default route.
	for _, name := range []string{"a-own", "z-own"} {
		c.mustDocker("node1", "network", "create", name)
	}
	far := c.mustDocker("node2", "run", "-d", "--name", "far", "--network", "open", "-p", "8071:8080", image)
	c.leadsTo("node2", "8071", far)
	three := c.mustDocker("node1", "run", "-d", "--name", "three", "--network", "open", "--network", "z-own", "--network", "a-own", "-p", "8072:8080", image)
	c.leadsTo("node1", "8072", three)
	c.finds("node1", "three", far, "far")
	c.finds("node2", "far", three, "three")
	if got := c.mustDocker("node1", "inspect", "--format", "{{range $n, $e := .NetworkSettings.Networks}}{{$n}} {{end}}", "three"); got != "a-own open z-own" {
		t.Errorf("the container is on %s", got)
	}

	moved := c.mustDocker("node1", "run", "-d", "--name", "moved", "--network", "open", "-p", "8073:8080", image)
	c.leadsTo("node1", "8073", moved)
	before := c.gateway("node1", "moved")
	c.mustDocker("node1", "network", "connect", "z-own", "moved")
	if got := c.gateway("node1", "moved"); got == before {
		t.Errorf("connected to a bridge, the container still has the default route by %s", got)
	}
	c.leadsTo("node1", "8073", moved)
	// It has joined the mesh network anew, and resolves the names of the cluster and of the bridge.
	c.finds("node1", "moved", far, "far")
	c.finds("node1", "moved", three, "three.z-own")
	c.mustDocker("node1", "network", "disconnect", "z-own", "moved")
	if got := c.gateway("node1", "moved"); got != before {
		t.Errorf("disconnected from the bridge, the container has the default route by %q, want %s", got, before)
	}
	c.leadsTo("node1", "8073", moved)
	c.finds("node2", "far", moved, "moved")
	c.mustDocker("node1", "rm", "-f", "three", "moved")
	c.mustDocker("node2", "rm", "-f", "far")
	c.mustDocker("node1", "network", "rm", "a-own", "z-own")
}

// testPlainNeighbours calls between a task and containers on the engine's bridges of the same node.
func testPlainNeighbours(t *testing.T, c *cluster) {
	c.mustDocker("node1", "network", "create", "own")
	ports := map[string]string{"bridge": "8075", "own": "8076"}
	for network, port := range ports {
		c.leadsTo("node1", port, c.mustDocker("node1", "run", "-d", "--name", "on-"+network, "--network", network, "--add-host", "host:host-gateway", "-p", port+":8080", image))
	}
	c.serve("--name", "caller", "--host", "host:host-gateway", "--constraint", "node.role==manager", "--publish", "8077:8080")
	c.running("node1", "caller", 1)
	task := c.tasks("node1", "caller")[0]
	caller := task.Name + "." + task.ID
	if r := c.on("node1", "sysctl", "-ew", "net.bridge.bridge-nf-call-iptables=1"); r.code != 0 {
		t.Fatal(r)
	}
	for _, host := range []string{c.address("node1"), "host"} {
		for network, port := range ports {
			for from, to := range map[string]string{caller: host + ":" + port, "on-" + network: host + ":8077"} {
				c.eventually(from+" reaches "+to, func() error {
					if r := c.inContainer("node1", from, "sample", "get", "-timeout", "2s", "http://"+to+"/"); r.code != 0 {
						return fmt.Errorf("%v", r)
					}
					return nil
				})
			}
		}
		if r := c.meshctl("node1", "net", "trace", caller, host+":8075"); r.code != 0 || !strings.Contains(r.out, "unseen") {
			t.Errorf("the trace to %s does not say what it cannot judge: %v", host, r)
		}
	}
	c.mustDocker("node1", "rm", "-f", "on-bridge", "on-own")
}

func testInternalNetworks(t *testing.T, c *cluster) {
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--attachable", "--internal", "inner")
	in := c.mustDocker("node1", "run", "-d", "--name", "in", "--network", "inner", image)
	fellow := c.mustDocker("node2", "run", "-d", "--name", "fellow", "--network", "inner", image)
	c.serve("--name", "closed", "--network", "inner", "--constraint", "node.role==manager")
	c.serve("--name", "published", "--network", "inner", "--constraint", "node.role==manager", "--publish", "8074:8080")
	c.running("node1", "closed", 1)
	c.running("node1", "published", 1)
	closed := c.tasks("node1", "closed")[0]
	for _, container := range []string{"in", closed.Name + "." + closed.ID} {
		if got := c.gateway("node1", container); got != "" {
			t.Errorf("%s is on an internal network only and has a default route by %s", container, got)
		}
		if r := c.inContainer("node1", container, "sample", "get", "-timeout", "2s", "http://"+c.address("node2")+":8074/"); !strings.Contains(r.err, "unreachable") {
			t.Errorf("%s calls a node: %v", container, r)
		}
		c.finds("node1", container, fellow, "fellow")
		c.reaches("node1", container, "published")
	}
	c.finds("node2", "fellow", in, "in")
	c.eventually("a published port of a task on an internal network answers", func() error {
		if r := c.outside("sample", "get", "-timeout", "2s", "http://"+c.address("node2")+":8074/"); r.code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	// Another network gives a running container a default route.
	c.mustDocker("node1", "network", "connect", "open", "in")
	c.eventually("the container reaches a node", func() error {
		if r := c.inContainer("node1", "in", "sample", "get", "-timeout", "2s", "http://"+c.address("node2")+":8074/"); r.code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	c.mustDocker("node1", "network", "disconnect", "open", "in")
	if got := c.gateway("node1", "in"); got != "" {
		t.Errorf("on the internal network only again, the container has a default route by %s", got)
	}
	c.finds("node1", "in", fellow, "fellow")
}
