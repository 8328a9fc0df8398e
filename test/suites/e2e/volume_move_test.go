package e2e

import (
	"fmt"
	"strings"
)

// testMovedVolume moves a volume by request, and back by a drain.
func testMovedVolume(c *cluster) {
	succeeds := func(want string, args ...string) {
		c.t.Helper()
		if r := c.meshctl("node1", args...); r.code != 0 || !strings.Contains(r.out, want) {
			c.t.Fatalf("want %q: %s", want, r)
		}
	}
	c.createWriter("mover", "source=moved", "--stop-grace-period", "100ms", "--constraint", "node.hostname!=node3")
	c.running("node1", "mover", 1)
	home, other := "node1", "node2"
	if c.docker(home, "volume", "inspect", "moved").code != 0 {
		home, other = other, home
	}
	c.refused(c.meshctl("node1", "volume", "move", "moved", "--to", home), "already on")
	c.refused(c.meshctl("node1", "volume", "move", "moved", "--to", "node3"), "constraint")
	c.refused(c.meshctl("node1", "volume", "move", "moved", "--to", other, "--rate", "fast"), "rate")
	succeeds("is done: "+home+" to "+other, "volume", "move", "moved", "--to", other)
	c.refused(c.meshctl("node1", "volume", "cancel", "moved"), "already ended")
	c.refused(c.meshctl("node1", "node", "rm", other), "stays on its disk: moved.")

	succeeds("former data", "node", "drain", "--wait", "--timeout", "1m", other)
	c.mustDocker("node1", "node", "update", "--availability", "active", other)
	c.eventually("the volume has what three tasks have written", func() error {
		if r := c.meshctl("node1", "volume", "ls", "--all-nodes", "--format", "{{.Name}} {{.Node}} {{.Size}} {{.Services}}"); !strings.Contains(r.out, "moved "+home+" 18B mover") {
			return fmt.Errorf("the list is %s", r)
		}
		return nil
	})
	c.mustDocker("node1", "service", "rm", "mover")
}
