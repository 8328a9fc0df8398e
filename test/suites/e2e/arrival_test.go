package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// testNobodyArrives publishes a port on a mistyped interface, for a server that listens only on loopback.
func testNobodyArrives(t *testing.T, c *cluster) {
	const mistyped, deaf = `"eht0", which matches no address of any node`, "task deaf.1 listens for 80/tcp only on 127.0.0.1"
	t.Cleanup(func() { c.docker("node1", "service", "rm", "deaf") })
	r := c.meshctl("node1", "service", "create", "-d", "--no-resolve-image", "--name", "deaf", "--constraint", "node.hostname==node2", "--publish", "8550:80",
		"--label", "mesh.publish=eht0,"+c.address("node2"), "--no-healthcheck", "--entrypoint", "sample", image, "bench-serve", "-listen", "127.0.0.1:80")
	if !strings.Contains(r.err, mistyped) || strings.Contains(r.err, c.address("node2")) {
		t.Errorf("create: %v, want a warning for eht0 only", r)
	}
	c.eventually("task explain names the listener", func() error {
		if r := c.meshctl("node1", "task", "explain", "deaf.1"); !strings.Contains(r.out, deaf) {
			return fmt.Errorf("explain: %v", r)
		}
		return nil
	})
	if found := c.problems(); !strings.Contains(found, mistyped) || !strings.Contains(found, deaf) {
		t.Errorf("found\n%s\nwant %s and %s", found, mistyped, deaf)
	}
}

// testNameOfANode checks that a rule for a DNS name opens a node's published ports, and no private ones.
func testNameOfANode(t *testing.T, c *cluster) {
	c.service("hairpin", 1, "--constraint", "node.hostname==node1", "--publish", "8560:8080", "--publish", "8561:8080", "--label", "mesh.publish.8561=lo",
		"--host", "shop.test:"+c.address("node1"), "--label", "mesh.allow.to=shop.test")
	call := func(port string) (bool, string) {
		r := c.meshctl("node1", "service", "exec", "hairpin", "sample", "get", "-timeout", "2s", "http://shop.test:"+port+"/")
		return r.code == 0, r.out + r.err
	}
	c.eventually("the task reaches its published port", func() error {
		if ok, said := call("8560"); !ok {
			return fmt.Errorf("call: %s", said)
		}
		return nil
	})
	for _, port := range []string{"8561", "2377"} {
		if _, said := call(port); !strings.Contains(said, "connection refused") {
			t.Errorf("port %s: %s, want a refusal", port, said)
		}
	}
}
