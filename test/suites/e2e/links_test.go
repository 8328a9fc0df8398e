package e2e

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

var busyTime = flag.Duration("links.busy", 0, "duration of TestBusyNodesHaveNoBrokenLinks")

// inHub replaces the rules by which the lab's switch drops packets.
func (c *cluster) inHub(rules string) {
	c.t.Helper()
	c.must("ip", "netns", "exec", c.name+"-hub", "nft", "add table bridge cloud; delete table bridge cloud; "+
		"table bridge cloud { chain pass { type filter hook forward priority 0; "+rules+"; }; }")
}

// awaitProblem waits until there is exactly one problem, which has all texts. Without texts, it waits until there is none.
func (c *cluster) awaitProblem(texts ...string) {
	c.t.Helper()
	c.within(2*time.Minute, fmt.Sprintf("the only problem has %q", texts), func() error {
		var open []string
		for _, p := range c.openProblems() {
			open = append(open, p.Reason+": "+p.Cause+" -> "+p.Advice)
		}
		if len(open) != min(len(texts), 1) || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(open[0], text) }) {
			return fmt.Errorf("the problems are %q", open)
		}
		return nil
	})
}

// awaitPeer waits until a path from node1 to node2 has a state.
func (c *cluster) awaitPeer(encrypted bool, state report.LinkState, mtu int) {
	c.t.Helper()
	c.within(2*time.Minute, fmt.Sprintf("the path to node2 is %s with the MTU %d", state, mtu), func() error {
		r := c.meshctl("node1", "net", "peers", "--format", "{{json .Peer}}", "node1")
		for line := range strings.Lines(r.out) {
			var p report.Peer
			err := json.Unmarshal([]byte(line), &p)
			if err == nil && p.Hostname == "node2" && (p.Path == "encrypted") == encrypted && p.State == state && p.MTU == mtu {
				return nil
			}
		}
		return fmt.Errorf("%v", r)
	})
}

// TestLinks breaks the network between nodes that stay ready.
func TestLinks(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("links"), "--nodes", "3", "--managers", "1", "--trusted")
	c.awaitPeer(false, report.LinkOK, 1500)
	c.inHub("udp dport 4789 drop")
	c.awaitProblem("link_broken", "no tunnel packet arrives", "open UDP port 4789")
	c.refused(c.meshctl("node2", "doctor"), "node1 -> node2: no tunnel packet arrives") // a worker
	c.inHub("accept")
	c.awaitProblem()
	if long.Run() {
		testOtherLinkFaults(t, c)
	}
}

func testOtherLinkFaults(t *testing.T, c *cluster) {
	c.inHub("udp dport 4789 meta length > 1400 ip daddr " + c.address("node2") + " drop")
	c.awaitProblem("link_broken", "-> node2: small packets arrive", "carries 1400 bytes")
	c.awaitPeer(false, report.LinkBroken, 1400)
	c.inHub("accept")
	c.awaitProblem()

	c.loadSample()
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--opt", "encrypted", "sealed")
	c.mustDocker("node1", "service", "create", "--no-resolve-image", "--name", "app", "--mode=global", "--network=sealed", "meshd/sample")
	c.awaitPeer(true, report.LinkOK, 1500)
	c.inHub("udp dport 51820-51821 drop")
	c.awaitProblem("link_broken", "no packet arrives through WireGuard")
	c.inHub("accept")
	c.awaitProblem()

	c.check(c.lab().Signal(t.Context(), "node2", lab.Meshd, syscall.SIGTERM))
	c.awaitPeer(false, report.LinkUnmeasured, 0)
	c.awaitProblem("node_down")
}

// TestOwnNetwork breaks what the trial of a node tests.
func TestOwnNetwork(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := prepare(t, labname.Of("trial"))
	setFlags := c.wrap(lab.Meshd)
	c.up("--nodes", "2", "--managers", "1")
	l := c.lab()
	restart := func(flags string) {
		setFlags("node2", flags)
		err := errors.Join(l.Signal(t.Context(), "node2", lab.Meshd, syscall.SIGTERM), l.WaitEnded(t.Context(), "node2", lab.Meshd))
		if err := errors.Join(err, l.Start(t.Context(), "node2")); err != nil {
			t.Fatal(err)
		}
	}
	// The first SYN of each connection from node1 to a port of the trial is lost. Another driver makes the node repeat its trial.
	c.script("node2", `nft 'table netdev lossy { set seen { type inet_service; flags dynamic; }; chain in {
		type filter hook ingress device eth0 priority 0;
		tcp dport 20000-29999 tcp flags syn tcp sport != @seen add @seen { tcp sport } drop; }; }'`)
	restart("--datapath=bridge")
	c.awaitProblem("machine_fault", "with Linux ", "each connection from node1", "loses its first packet", "boot another kernel")
	c.script("node2", "nft delete table netdev lossy")
	c.awaitProblem()
}

func TestBusyNodesHaveNoBrokenLinks(t *testing.T) {
	if *busyTime == 0 {
		t.Skip("make test-long runs this test in its step links, and so does -links.busy")
	}
	need.Lab(t)
	c := up(t, labname.Of("busy"), "--nodes", "5", "--managers", "1", "--trusted")
	c.inHub("udp dport 4789 numgen random mod 100 < 1 drop")
	for range 4 * runtime.NumCPU() {
		spin := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
		if err := spin.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = spin.Wait() })
	}
	for began := time.Now(); time.Since(began) < *busyTime; time.Sleep(5 * time.Second) {
		if open := c.openProblems(); len(open) > 0 {
			t.Fatalf("after %v: %+v", time.Since(began), open)
		}
	}
	c.awaitPeer(false, report.LinkOK, 1500)
}
