package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// testUpdatesThatWait tests updates whose new tasks cannot start immediately. They must complete, or report the reason.
func testUpdatesThatWait(t *testing.T, c *cluster) {
	c.create("full", "--replicas", "2", "--replicas-max-per-node", "1", "--update-order", "start-first", "--update-monitor", "3s", "--stop-grace-period", "1s", image)
	c.running("node1", "full", 2)
	status := func() string {
		return c.mustDocker("node1", "service", "inspect", "--format", "{{.UpdateStatus.State}}: {{.UpdateStatus.Message}}", "full")
	}
	if r := c.docker("node1", "service", "update", "--force", "full"); r.code != 0 || !strings.Contains(r.out, "converged") {
		t.Errorf("start-first without room for two tasks: %v", r)
	}
	// The client monitors the tasks with a timer of its own, and does not wait for the leader.
	c.eventually("the update is completed, with the reason for its order", func() error {
		if s := status(); !strings.HasPrefix(s, "completed: update completed (stop-first: no node has room") {
			return fmt.Errorf("the update is %s", s)
		}
		return nil
	})

	// No registry listens on this port.
	missing := net.JoinHostPort(c.addressesOf(lab.Client)[0], "5001") + "/none:1"
	r := c.docker("node1", "service", "update", "--no-resolve-image", "--image", missing, "full")
	if r.code != 1 || !strings.Contains(r.err, "service update paused") || !strings.Contains(r.err, "cannot pull image "+missing) {
		t.Errorf("an update to an unavailable image: %v", r)
	}
	c.running("node1", "full", 2)
	c.mustDocker("node1", "service", "rm", "full")
}
