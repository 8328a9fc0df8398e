package e2e

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
)

// underlay describes the network between the nodes.
type underlay struct {
	// mtu contains the MTUs of the links of node1 and node2, in bytes.
	mtu [2]int
	// routed is true if the hub routes between the nodes. Otherwise, they are on one link.
	routed bool
}

// testLargeTransfers changes the underlay while tasks are running. On each one, large transfers must pass in both directions without any configuration.
func testLargeTransfers(t *testing.T, c *cluster) {
	for _, u := range []underlay{
		{mtu: [2]int{9000, 9000}},
		{mtu: [2]int{1420, 1420}},
		{mtu: [2]int{1500, 1280}, routed: true},
		{mtu: [2]int{1280, 1280}},
		{mtu: [2]int{1500, 1500}},
	} {
		t.Run(fmt.Sprint(u), func(t *testing.T) { c.sub(t).carries(u) })
	}
}

// carries changes the underlay, and waits until transfers succeed.
func (c *cluster) carries(u underlay) {
	c.t.Helper()
	c.makeUnderlay(u)
	overhead := map[string]int{dualLab: 60 + 50, sixLab: 80 + 50, trustedSixLab: 70}[c.name] // of WireGuard, and of the tunnel
	for i, node := range []string{"node1", "node2"} {
		if u.mtu[i] == min(u.mtu[0], u.mtu[1]) { // the other node learns the MTU from packets that were too long
			c.hasMTU(c.taskOf("web", node), max(u.mtu[i]-overhead, 1280))
		}
	}
	if r := c.meshctl("node2", "net", "check"); strings.Contains(r.out, "tunnel over IPv6") != (c.name == trustedSixLab && u.mtu[1] < 1350) {
		c.t.Errorf("net check: %v", r)
	}
	var published []string
	for _, node := range []string{"node1", "node2"} {
		for _, addr := range c.addressesOf(node) {
			published = append(published, addr, addr) // to reach tasks on both nodes
		}
	}
	c.transfers("from outside", published, c.outside)
	for _, from := range c.tasks("node1", "api") {
		var to []string
		for _, kind := range []string{"A", "AAAA"} {
			to = append(to, c.gives(from, 1, "-type", kind, "web")...)
			to = append(to, c.gives(from, 2, "-type", kind, "tasks.web")...)
		}
		c.transfers("from "+from.Node, to, func(args ...string) result { return c.in(from, args...) })
	}
}

// hasMTU waits until a task's interface on the mesh network has this MTU.
func (c *cluster) hasMTU(tk task, want int) {
	c.t.Helper()
	mtu := "/sys/class/net/" + c.wayOut(tk) + "/mtu"
	c.eventually(fmt.Sprintf("%s on %s has an MTU of %d", tk.Name, tk.Node, want), func() error {
		r := c.in(tk, "sample", "show", mtu)
		if !strings.HasSuffix(r.out, " "+strconv.Itoa(want)) {
			return fmt.Errorf("show: %v", r)
		}
		return nil
	})
}

// wayOut returns the name of the interface with a task's default route, which is on the mesh network. Its number depends on the engine.
func (c *cluster) wayOut(tk task) string {
	c.t.Helper()
	r := c.in(tk, "sample", "show", "/proc/net/ipv6_route")
	for line := range strings.Lines(r.out) {
		f := strings.Fields(line)
		if len(f) >= 10 && f[len(f)-10] == strings.Repeat("0", 32) && f[len(f)-9] == "00" && f[len(f)-1] != "lo" {
			return f[len(f)-1]
		}
	}
	c.t.Fatalf("%s has no default route: %v", tk.Name, r)
	return ""
}

// transfers waits until large transfers to and from web succeed at each address. run executes the client.
func (c *cluster) transfers(what string, to []string, run func(args ...string) result) {
	c.t.Helper()
	args := []string{"sample", "transfer", "-timeout", "5s", "-bytes", strconv.Itoa(inLongRun(10<<20, 1<<20))}
	for _, addr := range to {
		args = append(args, "http://"+net.JoinHostPort(addr, "8080"))
	}
	c.eventually("large transfers "+what, func() error {
		if r := run(args...); r.code != 0 {
			return fmt.Errorf("transfer: %v", r)
		}
		return nil
	})
}

// makeUnderlay sets the MTU at both ends of the links, and the routes between the nodes.
func (c *cluster) makeUnderlay(u underlay) {
	c.t.Helper()
	for i, node := range []string{"node1", "node2"} {
		mtu := strconv.Itoa(u.mtu[i])
		c.must("ip", "-n", c.name+"-hub", "link", "set", node, "mtu", mtu)
		c.must("ip", "-n", c.name+"-"+node, "link", "set", "eth0", "mtu", mtu)
	}
	c.must("ip", "-n", c.name+"-hub", "link", "set", "br0", "mtu", strconv.Itoa(min(u.mtu[0], u.mtu[1])))
	for from, to := range map[string]string{"node1": "node2", "node2": "node1"} {
		for _, addr := range c.addressesOf(to) {
			version := map[bool]string{true: "-6", false: "-4"}[strings.Contains(addr, ":")]
			ns := c.name + "-" + from
			if !u.routed {
				c.run(c.t, "no route", "ip", "-n", ns, version, "route", "del", addr, "dev", "eth0")
				continue
			}
			hub := strings.Fields(c.must("ip", "-n", ns, version, "route", "show", "default"))[2]
			c.must("ip", "-n", ns, version, "route", "replace", addr, "via", hub, "dev", "eth0")
		}
	}
}
