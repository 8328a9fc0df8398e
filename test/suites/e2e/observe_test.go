package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/repairs"
)

// The lab is separate, since these tests damage the nodes' data plane.
var observeLab = labname.Of("e2eobserve")

func TestNetworkCanBeSeen(t *testing.T) {
	requireMachine(t)
	c := prepare(t, observeLab)
	flags := c.wrap(lab.Meshd)
	flags("node1", "--metrics-addr=cluster:9323")
	flags("node2", "--metrics-addr=cluster:9323")
	c.up("--nodes", "2", "--managers", "1", "--trusted")
	c.loadSample()
	for _, network := range []string{"front", "back"} {
		c.mustDocker("node1", "network", "create", "--driver", "overlay", network)
	}
	c.mustDocker("node1", "service", "create", "--name", "web", "--network", "front", "--mode", "global", "--publish", "8080:8080", "-d", image)
	c.mustDocker("node1", "service", "create", "--name", "client", "--network", "front", "--mode", "global", "-d", image)
	c.mustDocker("node1", "service", "create", "--name", "worn", "--network", "front", "--replicas", "3", "--publish", "8090:8080",
		"--label", "mesh.lb.eject.for=1m/5m", "-d", image)
	c.mustDocker("node1", "service", "create", "--name", "db", "--network", "back", "-d", image)
	c.running("node1", "web", 2)
	c.running("node1", "client", 2)
	c.running("node1", "db", 1)
	c.running("node1", "worn", 3)
	for _, step := range []struct {
		name string
		run  func(*testing.T, *cluster)
	}{
		{"check", testNetCheck},
		{"messages", testMessages},
		{"monitoring", testMonitoring},
		{"trace", testNetTrace},
		{"encryption", testEncryption},
		{"usage", testUsage}, // after a restart of meshd on node2
		{"flows", testNetFlows},
		{"logs", testLogs},
		{"kept logs", testKeptLogs},
		{"exec", testServiceExec},
		{"repairs", testRepairsAreSeen},
		{"ejection", testEjection},
		{"doctor", testDoctor},
		{"removed node", testRemovedNode},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, c.sub(t)) }) {
			return
		}
	}
}

// testNetCheck checks that there are no differences on the manager and on the worker.
func testNetCheck(_ *testing.T, c *cluster) {
	for _, node := range []string{"node1", "node2"} {
		c.eventually(node+" has no differences", func() error {
			if r := c.meshctl(node, "net", "check"); r.code != 0 || !strings.Contains(r.err, node+": ") {
				return fmt.Errorf("net check: %v", r)
			}
			return nil
		})
	}
	r := c.meshctl("node1", "net", "check", "unix://"+c.socket("node1"), "unix://"+c.socket("node2"))
	if r.code != 0 || !strings.Contains(r.err, "node1: ") || !strings.Contains(r.err, "node2: ") {
		c.t.Errorf("both nodes: %v", r)
	}
	if r := c.meshctl("node1", "net", "check"); r.code != 0 || !strings.Contains(r.err, "node1: ") || !strings.Contains(r.err, "node2: ") {
		c.t.Errorf("all nodes, through a manager: %v", r)
	}
	if r := c.meshctl("node2", "net", "check"); r.code != 0 || strings.Contains(r.err, "node1: ") || !strings.Contains(r.err, "only checks itself") {
		c.t.Errorf("all nodes, through a worker: %v", r)
	}
	far := c.taskOf("client", "node2")
	if r := c.meshctl("node1", "net", "trace", far.ID, "web:8080"); r.code != 0 || !strings.Contains(r.out, "web") {
		c.t.Errorf("a trace from another node: %v", r)
	}
}

// testNetTrace traces from a container on a worker to different destinations.
func testNetTrace(t *testing.T, c *cluster) {
	client := c.taskOf("client", "node2")
	from := client.Name + "." + client.ID
	for to, want := range map[string]string{
		"web:8080":       "is on node node1 at " + c.address("node1"),
		"tasks.web":      "is on this node, interface mv",
		"node1:8080":     "port 8080/tcp of node node1 of service web",
		"198.51.100.1:1": "this node's own routing",
	} {
		if r := c.meshctl("node2", "net", "trace", from, to); r.code != 0 || !strings.Contains(r.out, want) {
			t.Errorf("trace to %s does not contain %q: %v", to, want, r)
		}
	}
	r := c.meshctl("node2", "net", "trace", from, "db")
	if r.code != 1 || !strings.Contains(r.out, "BROKEN") {
		t.Errorf("trace to another network: %v", r)
	}
	c.refused(c.meshctl("node1", "net", "trace", from, "web"), "is on node node2")
	// The label of a node affects the load balancers of all nodes.
	c.mustDocker("node1", "node", "update", "--label-add", "mesh.weight=9", "node1")
	c.eventually("tasks of node1 have a higher weight", func() error {
		if r := c.meshctl("node2", "net", "trace", from, "web"); r.code != 0 || strings.Count(r.out, "(weight 9)") != 1 {
			return fmt.Errorf("trace: %v", r)
		}
		return nil
	})
}

// testEjection makes one of three running tasks refuse connections. It must get no new ones from containers or from outside, and the ejection must be
// reported.
func testEjection(t *testing.T, c *cluster) {
	defer c.mustDocker("node1", "service", "rm", "worn") // the doctor would report the task that no longer listens
	victim := c.tasks("node1", "worn")[0]
	c.mustDocker(victim.Node, "kill", "--signal", "USR1", victim.Name+"."+victim.ID)
	from := c.taskOf("client", "node2")
	ejected := 0
	for what, get := range map[string]func() result{
		"a container": func() result { return c.in(from, "sample", "get", "-n", "40", "http://worn:8080/") },
		"outside": func() result {
			return c.outside("sample", "get", "-n", "40", "http://"+c.address("node2")+":8090/")
		},
	} {
		ejected++
		c.eventually("connections from "+what+" do not reach the failing task", func() error {
			if r := get(); r.code != 0 {
				return errors.New(r.err)
			}
			// All forty connections may have reached other tasks by chance, or the task may not have closed its port yet.
			if n := c.metrics("node2", "meshd_service_ejections_total{"); len(n) < ejected {
				return fmt.Errorf("the task is not ejected: %v", n)
			}
			return nil
		})
	}
	r := c.meshctl("node2", "net", "check")
	if r.code != 0 || !strings.Contains(r.err, victim.Name+"."+victim.ID) || !strings.Contains(r.err, "gets no new connections for ") {
		t.Errorf("net check: %v", r)
	}
	if r := c.meshctl("node2", "net", "trace", from.Name+"."+from.ID, "worn"); r.code != 0 || !strings.Contains(r.out, "(ejected: ") {
		t.Errorf("net trace: %v", r)
	}
	if n := c.metrics("node2", "meshd_service_ejections_total{"); len(n) != 2 {
		t.Errorf("ejections counted: %v", n)
	}
	if r := c.run(t, "logs", "meshctl", "lab", "logs", "--name", observeLab, "node2"); !strings.Contains(r.out, "backend ejected") {
		t.Error("the log does not contain the ejection")
	}
}

// taskOf returns the task of a service on a node.
func (c *cluster) taskOf(service, node string) task {
	c.t.Helper()
	for _, tk := range c.tasks("node1", service) {
		if tk.Node == node {
			return tk
		}
	}
	c.t.Fatalf("no task of %s on %s", service, node)
	return task{}
}

// testNetFlows checks that a connection from outside is listed on the node where it entered, with the real client.
func testNetFlows(t *testing.T, c *cluster) {
	if r := c.outside("curl", "-sf", "-m", "5", "http://"+c.address("node2")+":8080/"); r.code != 0 {
		t.Fatalf("curl: %v", r)
	}
	r := c.meshctl("node2", "net", "flows", "--all", "--service", "web", "--format", "{{.Service}} {{.To}} {{.Origin}} {{.Task}}")
	if r.code != 0 || !strings.Contains(r.out, "web "+c.address("node2")+":8080 outside web.") {
		t.Errorf("flows: %v", r)
	}
	if n := c.metric("node2", `meshd_service_connections_total{network="ingress",port="8080",protocol="tcp",service="web",vip=""}`); n < 1 {
		t.Errorf("%v connections counted", n)
	}
	testLedFlows(t, c)
}

// testLedFlows checks that connections of containers to virtual IPs are listed and counted. The program in the socket layer chooses their backend, since the
// client has resolved the name before.
func testLedFlows(t *testing.T, c *cluster) {
	from := c.taskOf("client", "node2")
	c.eventually("connections to a virtual IP are listed", func() error {
		for _, args := range [][]string{{"get", "http://web:8080/"}, {"udp", "web:9000"}} {
			if r := c.in(from, append([]string{"sample"}, args...)...); r.code != 0 {
				return fmt.Errorf("%v: %v", args, r)
			}
		}
		r := c.meshctl("node2", "net", "flows", "--all", "--service", "web", "--format", "{{.Network}} {{.Protocol}} {{.Origin}} {{.To}}")
		for _, want := range []string{"front tcp container", "front udp container"} {
			if !strings.Contains(r.out, want) {
				return fmt.Errorf("no %s in %v", want, r)
			}
		}
		return nil
	})
	bytes := 0.0
	for name, n := range c.metrics("node2", `meshd_backend_bytes_total{`) {
		if strings.Contains(name, `network="front"`) && strings.Contains(name, `service="web"`) {
			bytes += n
		}
	}
	if bytes < 200 {
		t.Errorf("%v bytes counted", bytes)
	}
}

// testRepairsAreSeen deletes a route, which must be restored and counted as a repair.
func testRepairsAreSeen(t *testing.T, c *cluster) {
	const counter = `meshd_repairs_total{kind="route",part="overlay"}`
	repairs.Provoke(t, c.name)
	before := c.metric("node2", counter)
	routes := c.on("node2", "ip", "route", "show", "proto", "109") // the protocol of meshd's routes, see overlay/link
	victim, _, _ := strings.Cut(routes.out, " ")
	if r := c.on("node2", "ip", "route", "del", victim); r.code != 0 {
		t.Fatalf("delete the route to %q: %v", victim, r)
	}
	c.eventually("the route is back and counted", func() error {
		if n := c.metric("node2", counter); n != before+1 {
			return fmt.Errorf("%v repairs, %v before", n, before)
		}
		if r := c.on("node2", "ip", "route", "show", "proto", "109"); !strings.Contains(r.out, victim+" ") {
			return fmt.Errorf("no route to %s: %v", victim, r)
		}
		return nil
	})
	if r := c.run(t, "logs", "meshctl", "lab", "logs", "--name", observeLab, "node2"); !strings.Contains(r.out, "put back route to "+victim) {
		t.Error("the log does not contain the repair")
	}
	testBalancerIsRepaired(t, c)
	said, _ := c.lab().Said("node2", time.Time{})
	said = slices.DeleteFunc(said, func(line string) bool { return !repairs.IsRepair(line) })
	if len(said) < 2 {
		t.Errorf("package repairs recognises only %q, want the repairs of the overlay and of the load balancer", said)
	}
	c.eventually("there are no differences after the repairs", func() error {
		if r := c.meshctl("node2", "net", "check"); r.code != 0 {
			return fmt.Errorf("net check: %v", r)
		}
		return nil
	})
}

// testBalancerIsRepaired detaches an eBPF program by removing its pin. The program must be restored.
func testBalancerIsRepaired(t *testing.T, c *cluster) {
	const counter = `meshd_repairs_total{kind="program",part="balancer"}`
	pin := c.on("node2", "sh", "-c", "find /run -path '*/ipvs/v*/links/connect4' | head -1")
	// An update of the balancer that comes before the next check also restores the program, and is not counted.
	for range 3 {
		if r := c.on("node2", "rm", strings.TrimSpace(pin.out)); r.code != 0 {
			t.Fatalf("remove the pin: %v (%v)", r, pin)
		}
		c.eventually("the program is back", func() error {
			if r := c.on("node2", "ls", strings.TrimSpace(pin.out)); r.code != 0 {
				return fmt.Errorf("no pin: %v", r)
			}
			return nil
		})
		if c.metric("node2", counter) > 0 {
			return
		}
	}
	t.Error("no repair was counted")
}

// metric returns the value of a node's metric, or zero if there is none.
func (c *cluster) metric(node, name string) float64 { return c.metrics(node, name+" ")[name] }

// metrics returns a node's metrics whose names begin with prefix.
func (c *cluster) metrics(node, prefix string) map[string]float64 {
	c.t.Helper()
	r := c.run(c.t, "metrics", "curl", "-sf", "--unix-socket", c.socket(node), "http://meshd/metrics")
	if r.code != 0 {
		c.t.Fatalf("metrics of %s: %v", node, r)
	}
	out := map[string]float64{}
	for line := range strings.SplitSeq(r.out, "\n") {
		if !strings.HasPrefix(line, prefix) {
			continue
		}
		at := strings.LastIndexByte(line, ' ')
		n, err := strconv.ParseFloat(line[at+1:], 64)
		if err != nil {
			c.t.Fatal(err)
		}
		out[line[:at]] = n
	}
	return out
}
