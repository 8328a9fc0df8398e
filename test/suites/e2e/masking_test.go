package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/probe"
)

var maskingLab = labname.Of("e2emask")

// detection is longer than gossip takes to detect a dead node, which is about a second.
const detection = 2 * time.Second

// TestMasking checks that tasks of a dead node stop getting new connections, without a manager's help, and get them again when the node
// returns.
func TestMasking(t *testing.T) {
	requireMachine(t)
	c := up(t, maskingLab, "--nodes", "4", "--managers", "3")
	c.loadSample()
	c.mustDocker("node1", "network", "create", "-d", "overlay", "back")
	c.mustDocker("node1", "service", "create", "-d", "--no-resolve-image", "--name", "web", "--mode", "global",
		"--hostname", "{{.Node.Hostname}}", "--network", "back", "--publish", "8080:8080", image)
	c.mustDocker("node1", "service", "create", "-d", "--no-resolve-image", "--name", "straight", "--mode", "global",
		"--hostname", "{{.Node.Hostname}}", "--label", "mesh.ingress=dsr", "--publish", "8090:8080", image)
	c.running("node1", "web", 4)
	c.running("node1", "straight", 4)
	c.answering("node1", "node1", "node2", "node3", "node4")
	c.answering("node4", "node1", "node2", "node3", "node4")

	c.outlivesItsDaemon("node4", "node1")
	c.isHidden("node4", "node1")

	k := c.holding("node1")
	c.dies("node2", "node1", "node4")
	k.end("node2")
	c.eventually("the managers have also detected the failure", func() error {
		if r := c.docker("node1", "node", "ls", "--format", "{{.Hostname}} {{.Status}}"); !strings.Contains(r.out, "node2 Down") {
			return fmt.Errorf("node ls: %v", r)
		}
		return nil
	})

	// Without the second of three managers, there is no quorum. The managers cannot mark a node as down, but other nodes do not need that.
	c.dies("node3", "node1", "node4")
	if r := c.docker("node1", "node", "ls"); r.code == 0 && strings.Contains(r.out, "Leader") {
		t.Logf("there is still a leader:\n%s", r.out)
	}

	c.must("meshctl", "lab", "start", "--name", maskingLab, "node3")
	c.answering("node4", "node1", "node3", "node4")
	c.must("meshctl", "lab", "start", "--name", maskingLab, "node2")
	c.answering("node1", "node1", "node2", "node3", "node4")
}

// answering waits until calls through a node's published port reach web's tasks on all of these nodes.
func (c *cluster) answering(through string, want ...string) {
	c.t.Helper()
	url := "http://" + c.address(through) + ":8080/"
	c.eventually(fmt.Sprintf("%s forwards to %v", through, want), func() error {
		r := c.outside("sample", "get", "-n", "40", "-timeout", "2s", "-field", "hostname", url)
		for _, name := range want {
			if !strings.Contains(r.out, name) {
				return fmt.Errorf("no answer of %s: %v", name, r)
			}
		}
		return nil
	})
}

// outlivesItsDaemon kills a node's meshd, but not the node. Another node must not mask it, since its kernel still answers.
func (c *cluster) outlivesItsDaemon(node, asked string) {
	c.t.Helper()
	c.signal(node, lab.Meshd, syscall.SIGKILL)
	killed := time.Now()
	c.eventually("gossip has probed the node", func() error {
		if time.Since(killed) < detection {
			return errors.New("not yet")
		}
		return nil
	})
	c.must("meshctl", "lab", "start", "--name", c.name, node)
	c.eventually("all nodes are ready", func() error { return readyNodes(c, asked, 4) })
	log, err := os.ReadFile(filepath.Join("/run/meshd", c.name, asked, "meshd.log"))
	if err != nil || bytes.Contains(log, []byte("node unreachable")) {
		c.t.Errorf("%s masked %s because its daemon was down for a moment (%v):\n%s", asked, node, err, log)
	}
}

// dies kills a node, and waits until the other nodes send it no more calls. make bench-failover measures how long that takes.
func (c *cluster) dies(victim string, through ...string) {
	c.t.Helper()
	masked := []byte(`removed from load balancing" node=` + c.mustDocker(victim, "info", "--format", "{{.Swarm.NodeID}}"))
	c.must("meshctl", "lab", "kill", "--name", c.name, victim)
	for _, node := range through {
		from, get := c.taskOn(node), []string{"sample", "get", "-n", "40", "-timeout", "1s", "-field", "hostname"}
		c.eventually(node+" avoids "+victim, func() error {
			log, err := os.ReadFile(filepath.Join("/run/meshd", c.name, node, "meshd.log"))
			if !bytes.Contains(log, masked) {
				return errors.Join(errors.New("gossip has not detected the failure"), err)
			}
			for _, r := range []result{
				c.outside(append(get, "http://"+c.address(node)+":8080/")...),
				c.outside(append(get, "http://"+c.address(node)+":8090/")...), // direct server return
				c.in(from, append(get, "http://web:8080/")...),
			} {
				if r.code != 0 {
					return errors.New(r.String())
				}
			}
			return nil
		})
	}
}

// holding starts clients outside that hold connections through a node, enough to reach each of the other nodes.
func (c *cluster) holding(node string) *calls {
	c.t.Helper()
	k := &calls{c: c}
	c.t.Cleanup(k.stop)
	for _, port := range []string{"8080", "8090"} {
		k.start(probe.Spec{
			Node: lab.Client, Sample: filepath.Join(c.bin, "sample"), Target: "http://" + c.address(node) + ":" + port + "/",
			Hold: 32, Timeout: 30 * time.Second,
		})
	}
	c.eventually("clients have their connections", func() error {
		for _, p := range k.probes {
			if n := len(p.Between(time.Time{}, time.Now())); n < 2*p.Hold {
				return fmt.Errorf("%v: %d calls", p, n)
			}
		}
		return nil
	})
	return k
}

// end waits until connections to a dead node have ended. They are reset when the node is given up, since the dead node cannot tell the clients.
func (k *calls) end(victim string) {
	k.c.t.Helper()
	for _, p := range k.probes {
		broken := func() (out []probe.Sample) {
			for _, s := range p.Failures(time.Time{}, time.Now()) {
				if s.Broke() == victim {
					out = append(out, s)
				}
			}
			return out
		}
		k.c.eventually(fmt.Sprintf("%v: connections to %s end", p, victim), func() error {
			if len(broken()) == 0 {
				return errors.New("none yet")
			}
			return nil
		})
		for _, s := range broken() {
			if s.Took >= p.Timeout {
				k.c.t.Errorf("%v: %v: the connection was not reset", p, s)
			}
			k.c.t.Logf("%v: %v", p, s)
		}
	}
	k.stop()
}

// taskOn returns web's task on a node. It asks the node's engine, since managers may not answer.
func (c *cluster) taskOn(node string) task {
	c.t.Helper()
	name := c.mustDocker(node, "ps", "--filter", "name=^web\\.", "--format", "{{.Names}}")
	service, id, ok := strings.Cut(name, ".")
	if !ok || strings.Contains(name, "\n") {
		c.t.Fatalf("containers of web on %s: %q", node, name)
	}
	return task{ID: id, Name: service, Node: node}
}
