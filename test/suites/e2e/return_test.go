package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/probe"
)

// testDirectReturn checks the path of replies from the task on node2. They bypass the entry node if that is node1, which accepts direct
// frames, but not if it is node3.
func testDirectReturn(t *testing.T, c *cluster) {
	c.refused(c.docker("node1", "service", "create", "-d", "--no-resolve-image", "--label", "mesh.ingress=straight", image), "must be mesh, prefer, local or dsr")
	c.mustDocker("node1", "service", "create", "-d", "--no-resolve-image", "--name", "straight", "--constraint", "node.hostname==node2",
		"--label", "mesh.ingress=dsr", "--publish", "8090:8080", "--publish", "9090:9000/udp", image)
	c.running("node1", "straight", 1)
	self := c.addressesOf(lab.Client)[0]
	const calls = 20
	for entry, passes := range map[string]bool{"node1": false, "node3": true} {
		c.answers(c.address(entry) + ":8090")
		requests, answers := c.countTunnelled(entry, "node2"), c.countTunnelled("node2", entry)
		for range calls {
			// The answer lists the task's addresses, which needs a kernel lock that other labs may hold for seconds.
			if r := c.outside("sample", "get", "-timeout", "20s", "-field", "client", "http://"+c.address(entry)+":8090/"); r.out != self {
				t.Fatalf("through %s the task sees the client as %v, want %s", entry, r, self)
			}
			if r := c.outside("sample", "udp", c.address(entry)+":9090"); !strings.Contains(r.out, self) {
				t.Fatalf("UDP through %s: %v, want %s seen", entry, r, self)
			}
		}
		if n := requests(); n < calls {
			t.Errorf("through %s, only %d packets reached the task's node, so the test is not conclusive", entry, n)
		}
		// With direct return, only the SYN|ACK of a TCP connection passes the entry node. Without it, several TCP packets and the UDP reply do.
		if n := answers(); passes != (n >= 2*calls) {
			t.Errorf("%d packets of answers passed %s; expected any: %v", n, entry, passes)
		}
	}
	for entry, says := range map[string]string{"node1": "responses return directly", "node3": "responses return through"} {
		for _, tk := range c.tasks("node1", "caller") {
			if tk.Node != entry {
				continue
			}
			if r := c.meshctl(entry, "net", "trace", tk.ID, c.address(entry)+":8090"); r.code != 0 || !strings.Contains(r.out, says) {
				t.Errorf("trace on %s does not contain %q: %v", entry, says, r)
			}
		}
	}
}

// straight adds a client outside that calls the service of testDirectReturn.
func (k *calls) straight(entry string) *calls {
	k.c.t.Helper()
	k.start(probe.Spec{Node: lab.Client, Sample: filepath.Join(k.c.bin, "sample"), Target: "http://" + k.c.address(entry) + ":8090/"})
	return k
}

// testDirectReturnDrains stops tasks while clients run. Connections in progress must complete.
func testDirectReturnDrains(_ *testing.T, c *cluster) {
	c.mustDocker("node1", "service", "scale", "-d", "straight=3")
	c.running("node1", "straight", 3)
	k := (&calls{c: c}).straight("node1").straight("node2")
	c.t.Cleanup(func() { k.stop() })
	k.callFor(time.Second)
	began := time.Now()
	c.mustDocker("node1", "service", "scale", "-d", "straight=1")
	c.running("node1", "straight", 1)
	k.callFor(time.Second)
	k.none(began)
}

// countTunnelled returns a function that tells how many packets one node has tunnelled to another since this call. It
// counts on the link, because most packets bypass the VXLAN device.
func (c *cluster) countTunnelled(from, to string) func() int {
	c.t.Helper()
	table := "netdev to_" + to
	rules := fmt.Sprintf(`add table %[1]s; add chain %[1]s out { type filter hook egress device eth0 priority 0; };
		add rule %[1]s out ip daddr %[2]s udp dport 4789 counter`, table, c.address(to))
	if r := c.on(from, "nft", rules); r.code != 0 {
		c.t.Fatalf("counter on %s: %v", from, r)
	}
	return func() (packets int) {
		c.t.Helper()
		r := c.on(from, "nft", "list table "+table)
		_, counted, _ := strings.Cut(r.out, "counter packets ")
		if _, err := fmt.Sscan(counted, &packets); err != nil {
			c.t.Fatalf("counter on %s: %v", from, r)
		}
		return packets
	}
}
