package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/test/support/long"
)

// problems runs the doctor, and returns each problem in the form "node: check: text".
func (c *cluster) problems() string {
	c.t.Helper()
	r := c.meshctl("node1", "doctor", "--format", "json")
	var found doctor.Reports
	if err := json.Unmarshal([]byte(r.out), &found); err != nil {
		c.t.Fatalf("doctor: %v: %v", err, r)
	}
	var all []string
	note := func(of string, findings []doctor.Finding) {
		for _, f := range findings {
			if f.Level == doctor.Problem {
				all = append(all, fmt.Sprintf("%s: %s: %s", of, f.Check, f.Says))
			}
		}
	}
	for _, report := range found.Reports {
		note(report.Name(), report.Findings)
		if report.Error != "" && !report.Listed {
			all = append(all, report.Name()+": "+report.Error)
		}
	}
	note("cluster", found.Cluster)
	if (r.code == 0) != (len(all) == 0) {
		c.t.Errorf("doctor: exit status %d with the problems %q", r.code, all)
	}
	return strings.Join(all, "\n")
}

// noProblems waits until the doctor finds no problem.
func (c *cluster) noProblems() {
	c.t.Helper()
	c.eventually("the doctor finds no problem", func() error {
		if found := c.problems(); found != "" {
			return fmt.Errorf("found %s", found)
		}
		return nil
	})
}

// doctorSays waits until the doctor prints all of the texts. The leader lists a problem only when it has lasted for some seconds.
func (c *cluster) doctorSays(texts ...string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("the doctor says %q", texts), func() error {
		r := c.meshctl("node1", "doctor")
		for _, text := range texts {
			if !strings.Contains(r.out, text) {
				return fmt.Errorf("%v", r)
			}
		}
		return nil
	})
}

// testDoctor causes failures, and checks that the doctor reports them with the affected nodes.
func testDoctor(t *testing.T, c *cluster) {
	long.Only(t)
	c.noProblems()
	testOtherDevices(c)
	for _, fault := range []struct {
		port       string // the UDP port to close
		harm, mend string // commands that cause and end another failure
		want       []string
	}{
		{"4789", `kill -STOP $(cat /run/docker.pid); nft 'add chain inet shut out { type filter hook postrouting priority 0; }; add rule inet shut out udp dport 4789 ip saddr set 198.19.0.9'`,
			"kill -CONT $(cat /run/docker.pid)",
			[]string{
				"cluster: overlay: node1 -> node2: tunnel packets reach the machine, but are dropped there",
				"cluster: overlay: node2 -> node1: tunnel packets come from 198.19.0.9 instead of ", ": engine: the Docker Engine ",
			}},
		{"7946", "ip link set eth0 mtu 1400", "ip link set eth0 mtu 1500",
			[]string{"cluster: gossip: node1 -> node2: UDP: ", "cluster: MTU: node1 -> node2: small packets arrive, those of 1500 bytes do not"}},
	} {
		c.shut("node2", "udp", fault.port)
		c.script("node2", fault.harm)
		found := c.problems()
		c.reopen("node2")
		c.script("node2", fault.mend)
		for _, want := range fault.want {
			if !strings.Contains(found, want) {
				t.Errorf("%s: found\n%s\nwant %s", fault.harm, found, want)
			}
		}
	}
	c.noProblems() // the small MTU has cost node2 its session, which the container needs
	testTrials(t, c)
	// Without a daemon, the doctor examines the local machine.
	c.refused(c.runEnv("doctor", []string{"DOCKER_HOST=unix:///nonexistent.sock"}, "meshctl", "doctor", "-a"), "kernel")
}

// testOtherDevices adds a second link between the nodes, on which the doctor has to test published ports too.
func testOtherDevices(c *cluster) {
	for i, node := range []string{"node1", "node2"} {
		c.script(node, fmt.Sprintf("ip link add second link eth0 up type macvlan; ip addr add 198.19.1.%d/24 dev second", i+1))
		defer c.script(node, "ip link delete second")
	}
	c.eventually("the doctor reaches containers on the second link", func() error {
		r := c.meshctl("node1", "doctor", "--all")
		if !strings.Contains(r.out, "node1 reaches a container at 198.19.1.2:") || !strings.Contains(r.out, "node2 reaches a container at 198.19.1.1:") {
			return fmt.Errorf("doctor: %v", r)
		}
		return nil
	})
}

// testTrials blocks packets of containers only, which the doctor can detect only from inside of a container.
func testTrials(t *testing.T, c *cluster) {
	t.Helper()
	c.script("node2", `nft 'add table inet strict
		add chain inet strict local { type filter hook input priority -400; }
		add chain inet strict through { type filter hook forward priority -400; }
		add rule inet strict local udp dport 7953 drop
		add rule inet strict local tcp dport 20000-29999 drop
		add rule inet strict through iifname "mv*" drop'`)
	found := c.problems()
	c.script("node2", "nft delete table inet strict")
	for _, want := range []string{
		"node2: names: a container does not get the cluster's names from this node's resolver",
		"node2: egress: a container does not reach ",
		"node2: published ports: a container is not reached at ",
	} {
		if !strings.Contains(found, want) {
			t.Errorf("found\n%s\nwant %s", found, want)
		}
	}
	if strings.Contains(found, "node1: ") && !strings.Contains(found, "by node1: ") {
		t.Errorf("found\n%s\nthere should be no problem on node1", found)
	}
	for _, node := range []string{"node1", "node2"} {
		left := c.on(node, "docker", "ps", "--all", "--quiet", "--filter", "label=mesh.helper").out +
			c.on(node, "docker", "images", "--quiet", "--filter", "label=mesh.helper").out
		if left != "" {
			t.Errorf("%s: containers or images of the doctor are left: %s", node, left)
		}
	}
}

// shut drops packets to a port or a range of ports on a node.
func (c *cluster) shut(node, protocol, port string) {
	c.t.Helper()
	c.script(node, fmt.Sprintf("nft 'add table inet shut; add chain inet shut in { type filter hook input priority -400; }; add rule inet shut in %s dport %s drop'", protocol, port))
}

// reopen ends the effect of shut.
func (c *cluster) reopen(node string) {
	c.t.Helper()
	c.script(node, "nft delete table inet shut")
}

// script runs a shell script in a node's namespaces. The script has to succeed.
func (c *cluster) script(node, script string) {
	c.t.Helper()
	if r := c.on(node, "sh", "-ec", script); r.code != 0 {
		c.t.Fatalf("%s: %s: %v", node, script, r)
	}
}
