package e2e

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/ipvs/lvs"
	"github.com/meshd/meshd/test/support/labname"
)

var ipvsLab = labname.Of("e2eipvs")

// TestKernelsBalancer uses the kernel's IPVS for virtual IPs, on a node with eBPF and on one without. It is short and has no tight timeouts, since kernels with
// IPVS often run with an emulated processor (make test-long STEP=kernels).
func TestKernelsBalancer(t *testing.T) {
	requireMachine(t)
	if err := lvs.Supported(); err != nil {
		t.Skipf("%v; make test-long STEP=kernels runs this test on a kernel with IPVS", err)
	}
	c := prepare(t, ipvsLab)
	flags := c.wrap(lab.Meshd)
	flags("node1", "--balancer=ipvs")
	flags("node2", "--balancer=ipvs --datapath=bridge")
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "net")
	c.mustDocker("node1", "service", "create", "-d", "--no-resolve-image", "--name", "web", "--mode", "global",
		"--network", "net", "--publish", "8080:8080", image)
	c.ledByIPVS()
	victim := c.taskOf("web", "node2")
	c.mustDocker(victim.Node, "kill", victim.Name+"."+victim.ID)
	c.eventually("the killed task is replaced", func() error {
		if tasks := c.tasks("node1", "web"); len(tasks) != 2 || slices.Contains(tasks, victim) {
			return fmt.Errorf("tasks %v", tasks)
		}
		return nil
	})
	c.ledByIPVS()
	c.says("load balancer", map[string]string{"node1": "IPVS for virtual addresses, eBPF", "node2": "IPVS for virtual addresses, nftables"})
}

// ledByIPVS waits until each node has its task of web, and a virtual IP and the published port of each node reach both. The kernel's tables must contain the
// connections.
func (c *cluster) ledByIPVS() {
	c.t.Helper()
	const n = 2
	c.running("node1", "web", n)
	for _, node := range []string{"node1", "node2"} {
		from := c.taskOf("web", node)
		var tasks []netip.Addr
		for _, addr := range c.gives(from, n, "tasks.web") {
			tasks = append(tasks, netip.MustParseAddr(addr))
		}
		c.eventually("IPVS of "+from.Name+" forwards to all tasks", func() error {
			if r := c.in(from, "sample", "get", "-n", "6", "http://web:8080/"); r.code != 0 {
				return fmt.Errorf("call: %v", r)
			}
			led := c.ipvsConnections(from)
			for _, addr := range tasks {
				if led[addr] == 0 {
					return fmt.Errorf("no connection to %s: %v", addr, led)
				}
				delete(led, addr)
			}
			if len(led) != 0 {
				return fmt.Errorf("unexpected connections: %v", led)
			}
			return nil
		})
		url := "http://" + c.addressesOf(node)[0] + ":8080/"
		hosts := map[string]bool{}
		c.eventually("the port of "+node+" reaches all tasks", func() error {
			r := c.outside("sample", "get", "-n", "6", "-field", "hostname", url)
			for host := range strings.FieldsSeq(r.out) {
				hosts[host] = true
			}
			if r.code != 0 || len(hosts) < n {
				return fmt.Errorf("only %v: %v", hosts, r)
			}
			return nil
		})
	}
}

// ipvsConnections returns the number of connections from a task's namespace to each backend, according to IPVS. Lines of backends have this form:
//
//	->  address:port in hexadecimal  method  weight  active  ending
func (c *cluster) ipvsConnections(tk task) map[netip.Addr]int {
	c.t.Helper()
	pid := c.mustDocker(tk.Node, "inspect", "--format", "{{.State.Pid}}", tk.Name+"."+tk.ID)
	table := c.on(tk.Node, "cat", "/proc/"+pid+"/net/ip_vs")
	led := map[netip.Addr]int{}
	for line := range strings.Lines(table.out) {
		f := strings.Fields(line)
		if len(f) != 6 || f[0] != "->" || f[3] == "Weight" {
			continue
		}
		digits, _, _ := strings.Cut(f[1], ":")
		raw, err := hex.DecodeString(digits)
		addr, ok := netip.AddrFromSlice(raw)
		active, errActive := strconv.Atoi(f[4])
		ending, errEnding := strconv.Atoi(f[5])
		if err != nil || !ok || errActive != nil || errEnding != nil {
			c.t.Fatalf("unexpected line %q in the table of IPVS: %v", line, table)
		}
		led[addr] += active + ending
	}
	return led
}
