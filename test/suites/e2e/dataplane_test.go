package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

func testNames(t *testing.T, c *cluster) {
	from := c.tasks("node1", "web")[0]
	vip := ""
	c.eventually("the service's name resolves to one address", func() error {
		r := c.in(from, "sample", "lookup", "api")
		if r.code != 0 || len(strings.Fields(r.out)) != 1 {
			return fmt.Errorf("lookup api: %v", r)
		}
		vip = r.out
		return nil
	})
	r := c.in(from, "sample", "lookup", "tasks.api")
	if addrs := strings.Fields(r.out); len(addrs) != 2 || strings.Contains(r.out, vip) {
		t.Errorf("tasks.api = %v, want two addresses other than the VIP %s", r, vip)
	}
	if r := c.in(from, "sample", "lookup", from.Name+"."+from.ID); r.code != 0 || r.out == "" {
		t.Errorf("the container's own name: %v", r)
	}
	if r := c.in(from, "sample", "lookup", "-reverse", vip); !strings.HasPrefix(r.out, "api.") {
		t.Errorf("reverse of the VIP: %v", r)
	}
	if r := c.in(from, "sample", "lookup", "-type", "AAAA", "api"); !strings.Contains(r.out, "NOERROR") || strings.Contains(r.out, "NXDOMAIN") {
		t.Errorf("AAAA of a name with an IPv4 address only: %v, want NOERROR without data", r)
	}
	if r := c.in(from, "sample", "lookup", "-tcp", "api"); r.out != vip {
		t.Errorf("lookup over TCP: %v, want %s", r, vip)
	}
	if r := c.in(from, "sample", "lookup", "pinned"); r.code == 0 {
		t.Errorf("the name of a service on another network resolves: %v", r)
	}
}

func testVIP(t *testing.T, c *cluster) {
	want := len(c.tasks("node1", "api"))
	for _, from := range c.tasks("node1", "web") {
		hosts := map[string]int{}
		r := c.in(from, "sample", "get", "-n", "20", "-field", "hostname", "http://api:8080/")
		if r.code != 0 {
			t.Fatalf("%s calls api: %v", from.Name, r)
		}
		for host := range strings.FieldsSeq(r.out) {
			hosts[host]++
		}
		if len(hosts) != want {
			t.Errorf("20 calls from %s reached %v, want %d tasks", from.Node, hosts, want)
		}
	}
}

func testRoutingMesh(t *testing.T, c *cluster) {
	self := c.addressesOf(lab.Client)[0]
	for _, n := range c.nodes() {
		url := "http://" + n.Address + ":8080/"
		r := c.outside("sample", "get", "-field", "client", url)
		if r.code != 0 || r.out != self {
			t.Errorf("a task behind %s sees the client as %v, want %s", n.Name, r, self)
		}
		if r := c.outside("sample", "udp", n.Address+":9000"); r.code != 0 || !strings.Contains(r.out, self) {
			t.Errorf("a task behind %s sees the UDP client as %v, want %s", n.Name, r, self)
		}
		for _, own := range []string{n.Address, "127.0.0.1"} {
			if r := c.on(n.Name, "sample", "get", "-field", "hostname", "http://"+own+":8080/"); r.code != 0 {
				t.Errorf("%s itself calls %s:8080: %v", n.Name, own, r)
			}
		}
	}
	hosts := map[string]bool{}
	for range 40 {
		hosts[c.outside("sample", "get", "-field", "hostname", "http://"+c.address("node1")+":8080/").out] = true
	}
	if want := len(c.tasks("node1", "web")); len(hosts) != want {
		t.Errorf("40 calls through node1 reached %d tasks, want %d", len(hosts), want)
	}
}

// testHostPort checks that a port in mode host is open only on nodes with a task.
func testHostPort(t *testing.T, c *cluster) {
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "local", "--constraint", "node.hostname==node4",
		"--publish", "mode=host,published=8181,target=8080", image)
	c.running("node1", "local", 1)
	c.eventually("the task's node answers", func() error {
		if r := c.outside("sample", "get", "-timeout", "1s", "http://"+c.address("node4")+":8181/"); r.code != 0 {
			return fmt.Errorf("call: %v", r)
		}
		return nil
	})
	if r := c.outside("sample", "get", "-timeout", "1s", "http://"+c.address("node1")+":8181/"); r.code == 0 {
		t.Errorf("a node without the task answers: %v", r)
	}
	if ps := c.mustDocker("node1", "service", "ps", "--format", "{{.Ports}}", "local"); !strings.Contains(ps, "8181->8080") {
		t.Errorf("service ps shows ports %q", ps)
	}
	c.mustDocker("node1", "service", "rm", "local")
}

// testIsolation uses three services. pinned is only on the network back, web is only on front, and api is on both.
func testIsolation(t *testing.T, c *cluster) {
	pinned, api, web := c.tasks("node1", "pinned")[0], c.tasks("node1", "api")[0], c.tasks("node1", "web")[0]
	if r := c.in(api, "sample", "get", "-field", "hostname", "http://pinned:8080/"); r.code != 0 {
		t.Errorf("api, on both networks, cannot call pinned: %v", r)
	}
	if r := c.in(pinned, "sample", "get", "-field", "hostname", "http://api:8080/"); r.code != 0 {
		t.Errorf("pinned cannot call api on their common network: %v", r)
	}
	// The other services are unreachable by virtual IP, by the tasks' addresses, and by their addresses on the mesh network, which all tasks are on,
	// with or without a published port.
	foreign := append(c.gives(api, 1, "pinned"), c.gives(api, len(c.tasks("node1", "pinned")), "tasks.pinned")...)
	c.reachesNone(web, append(foreign, c.meshAddr(pinned, "IPAddress")))
	c.reachesNone(pinned, append(c.gives(web, 1, "web"), c.meshAddr(web, "IPAddress")))
}

// reachesNone checks that none of the addresses answers on the sample's ports, by TCP or UDP.
func (c *cluster) reachesNone(from task, addrs []string) {
	c.t.Helper()
	var all sync.WaitGroup
	defer all.Wait()
	for _, addr := range addrs {
		all.Go(func() {
			if r := c.in(from, "sample", "get", "-timeout", "1s", "http://"+net.JoinHostPort(addr, "8080")+"/"); r.code == 0 {
				c.t.Errorf("%s reaches %s on a network that it is not on: %v", from.Name, addr, r)
			}
		})
		all.Go(func() {
			if r := c.in(from, "sample", "udp", "-timeout", "1s", net.JoinHostPort(addr, "9000")); r.code == 0 {
				c.t.Errorf("%s reaches %s by UDP on a network that it is not on: %v", from.Name, addr, r)
			}
		})
	}
}

// meshAddr returns a field that the engine reports about a task on the mesh network. meshd's API shows that network only for services with published ports.
// The request has no API version, since old clients and new engines have no version in common.
func (c *cluster) meshAddr(tk task, field string) string {
	c.t.Helper()
	for _, n := range c.nodes() {
		if n.Name != tk.Node {
			continue
		}
		var container struct {
			NetworkSettings struct{ Networks map[string]map[string]any }
		}
		if err := json.Unmarshal([]byte(c.must("curl", "-sS", "--unix-socket", n.Engine, "http://docker/containers/"+tk.Name+"."+tk.ID+"/json")), &container); err != nil {
			c.t.Fatal(err)
		}
		addr, _ := container.NetworkSettings.Networks["ingress"][field].(string)
		if _, err := netip.ParseAddr(addr); err == nil {
			return addr
		}
	}
	c.t.Fatalf("%s has no %s on the mesh network", tk.Name, field)
	return ""
}
