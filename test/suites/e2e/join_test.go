package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
)

// TestJoin tests mistakes that users can make when a machine joins, with two labs of nodes without a swarm.
func TestJoin(t *testing.T) {
	requireMachine(t)
	a := up(t, labname.Of("e2ea"), "--nodes", "3", "--bare")
	b := up(t, labname.Of("e2eb"), "--nodes", "1", "--bare")
	addr := a.address("node1")
	a.mustDocker("node1", "swarm", "init", "--advertise-addr", addr)
	b.mustDocker("node1", "swarm", "init", "--advertise-addr", b.address("node1"))
	worker := a.mustDocker("node1", "swarm", "join-token", "-q", "worker")
	if !strings.HasPrefix(worker, "SWMTKN-1-") || len(strings.Split(worker, "-")) != 4 {
		t.Errorf("token %q does not have Swarm's format", worker)
	}
	foreign := b.mustDocker("node1", "swarm", "join-token", "-q", "worker")
	join := func(token, to string) result { return a.docker("node2", "swarm", "join", "--token", token, to) }

	a.refused(join("SWMTKN-1-nonsense", addr+":2377"), "invalid join token")
	a.refused(join(foreign, addr+":2377"), "remote CA does not match fingerprint")
	a.refused(join(worker[:len(worker)-25]+strings.Repeat("0", 25), addr+":2377"), "valid join token")
	a.refused(join(worker, a.address("node3")+":2377"), "refused")
	rotated := a.mustDocker("node1", "swarm", "join-token", "--rotate", "-q", "worker")
	if rotated == worker {
		t.Error("the rotation did not change the token")
	}
	a.refused(join(worker, addr+":2377"), "valid join token")
	if state := a.mustDocker("node2", "info", "--format", "{{.Swarm.LocalNodeState}}"); state != "inactive" {
		t.Errorf("after failed joins, the node is %s", state)
	}

	testTakenPorts(t, a, "node2", a.mustDocker("node1", "swarm", "join-token", "-q", "manager"), addr+":2377")

	if r := join(rotated, addr+":2377"); r.code != 0 {
		t.Fatalf("join: %v", r)
	}
	a.eventually("the worker has opened its port, and refuses a join", func() error {
		if r := a.docker("node3", "swarm", "join", "--token", rotated, a.address("node2")+":2377"); !strings.Contains(r.err, "it is a worker") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	a.mustDocker("node3", "swarm", "join", "--token", a.mustDocker("node1", "swarm", "join-token", "-q", "manager"), addr+":2377")
	a.eventually("all are ready", func() error {
		return readyNodes(a, "node3", 3)
	})
	// One of three managers may leave without force, even the leader. It stays out of the swarm.
	a.mustDocker("node1", "node", "promote", "node2")
	a.eventually("there are three managers", func() error {
		r := a.docker("node2", "node", "ls", "--format", "{{.ManagerStatus}}")
		if strings.Count(r.out, "Reachable") != 2 || a.leader("node2") == "" {
			return fmt.Errorf("node ls: %v", r)
		}
		return nil
	})
	lead := a.leader("node1")
	a.mustDocker(lead, "swarm", "leave")
	for _, n := range []string{"node1", "node2", "node3"} {
		if n == lead {
			continue
		}
		a.eventually(n+" has another leader", func() error {
			if l := a.leader(n); l == "" || l == lead {
				return fmt.Errorf("leader is %q", l)
			}
			return readyNodes(a, n, 2)
		})
		addr = a.address(n)
	}
	if state := a.mustDocker(lead, "info", "--format", "{{.Swarm.LocalNodeState}}"); state != "inactive" {
		t.Errorf("after leaving, the former leader is %s", state)
	}
	again := a.mustDocker(a.other(lead), "swarm", "join-token", "-q", "worker")
	if r := a.docker(lead, "swarm", "join", "--token", again, addr+":2377"); r.code != 0 {
		t.Errorf("join after leaving: %v", r)
	}
	// The last manager has a quorum alone.
	last := "node3"
	if lead == last {
		last = "node2"
	}
	a.mustDocker(a.other(lead), "swarm", "leave")
	a.eventually("the last manager is the leader", func() error {
		if l := a.leader(last); l != last {
			return fmt.Errorf("leader is %q", l)
		}
		return nil
	})
	a.mustDocker(last, "network", "create", "--driver", "overlay", "after")
	a.refused(a.docker(last, "swarm", "leave"), "Removing the last manager erases all")
	b.mustDocker("node1", "swarm", "leave", "--force")
}

// other returns a node that is not the given one.
func (c *cluster) other(node string) string {
	if node == "node1" {
		return "node2"
	}
	return "node1"
}
