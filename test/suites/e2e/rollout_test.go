package e2e

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"
)

var rollouts = flag.Int("e2e.rollouts", 3, "number of updates with misspelt tags and slow pulls")

// testRollouts updates and drains a service with two replicas and default settings. No call may fail.
func testRollouts(t *testing.T, r *registry) {
	r.must(r.known, "node1", "service", "create", "-d", "--with-registry-auth", "--name", "shop", "--replicas", "2", "--publish", "8080:8080", r.publish("shop:latest", "first"))
	r.versionRuns("shop", "first", 2)
	k := r.call("node1", "node2", "node3")
	k.callFor(time.Second)
	from := k.calm(time.Second)
	update := func(args ...string) result {
		return r.as(r.known, "node1", append([]string{"service", "update", "-q", "--with-registry-auth", "shop"}, args...)...)
	}
	fails := func(want string, args ...string) {
		before := ids(r.tasks("node1", "shop"))
		r.refused(update(args...), want)
		r.mustDocker("node1", "service", "rollback", "-d", "shop")
		r.updateIs("shop", "rollback_completed")
		if after := ids(r.tasks("node1", "shop")); !slices.Equal(before, after) {
			t.Errorf("%v has replaced the tasks %v by %v", args, before, after)
		}
	}
	succeeds := func(version string, slow trouble) {
		r.relay.set(slow)
		defer r.relay.resume()
		if got := update("--image", r.publish("shop:latest", version)); got.code != 0 {
			t.Fatal(got)
		}
		r.versionRuns("shop", version, 2)
	}
	for i := range *rollouts {
		switch version := fmt.Sprint(i); i % 5 {
		case 0:
			fails("No such image", "--image", r.addr+"/shop:lastest")
		case 1:
			succeeds(version, trouble{layer: 2 * time.Second})
		case 2:
			fails("executable file not found", "--entrypoint", "smaple")
		case 3:
			succeeds(version, trouble{request: 600 * time.Millisecond})
		default:
			succeeds(version, trouble{})
		}
	}
	r.drainAllBut("node2", "shop", 2)
	r.drainAllBut("node3", "shop", 2) // both replicas leave one node
	r.mustDocker("node1", "service", "update", "-d", "--publish-add", "8099:8080", "--update-monitor", "1s", "shop")
	r.updateIs("shop", "completed")
	k.none(from)
	for _, node := range []string{"node1", "node2"} {
		r.mustDocker("node1", "node", "update", "--availability", "active", node)
	}
	r.remove("shop")
}

// drainAllBut leaves one of three nodes active, and waits until it has the n tasks of a service.
func (c *cluster) drainAllBut(active, service string, n int) {
	c.t.Helper()
	c.mustDocker("node1", "node", "update", "--availability", "active", active)
	for _, node := range []string{"node1", "node2", "node3"} {
		if node != active {
			c.mustDocker("node1", "node", "update", "--availability", "drain", node)
		}
	}
	c.eventually("all tasks are on "+active, func() error {
		if tasks := c.tasks("node1", service); len(tasks) != n || slices.ContainsFunc(tasks, func(tk task) bool { return tk.Node != active }) {
			return fmt.Errorf("%v", tasks)
		}
		return nil
	})
}

// updateIs waits for a state of a service's update.
func (c *cluster) updateIs(service, state string) {
	c.t.Helper()
	c.eventually("the update is "+state, func() error {
		if got := c.docker("node1", "service", "inspect", "--format", "{{.UpdateStatus.State}}", service); got.out != state {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}
