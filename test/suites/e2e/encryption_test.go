package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/probe"
)

// rotating makes the test of encryption a long one, for make test-long STEP=keys.
var rotating = flag.Duration("e2e.rotating", 0, "how long the nodes' keys change every minute under traffic, before they change by command")

// testEncryption runs connections in both directions on an encrypted network, one by IPv4 and one by IPv6, while keys change and a daemon is killed. There are
// new connections, idle ones, a stream and numbered datagrams. The tests of package overlay check that packets are encrypted.
func testEncryption(t *testing.T, c *cluster) {
	c.shut("node2", "udp", "51820-51821")
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--ipv6", "--opt", "encrypted", "secret")
	c.mustDocker("node1", "service", "create", "--name", "vault", "--network", "secret", "--mode", "global", "-d", image)
	c.running("node1", "vault", 2)
	c.eventually("the missing WireGuard session is reported", func() error { return c.tellsUnsealed("node1", "node2") })
	c.reopen("node2")
	for _, node := range []string{"node1", "node2"} {
		c.eventually(node+" encrypts", func() error { return c.encrypts(node) })
	}
	near, far := c.taskOf("vault", "node1"), c.taskOf("vault", "node2")
	trace := c.meshctl("node1", "net", "trace", near.Name+"."+near.ID, far.Name+"."+far.ID)
	if trace.code != 0 || !strings.Contains(trace.out, "encryption") {
		t.Errorf("net trace: %v", trace)
	}
	k := c.call()
	k.start(patient(c.calling(near, c.addrOn(far, "secret"))))
	k.start(patient(c.calling(far, "["+c.gives(far, 1, "-type", "AAAA", "node1.vault")[0]+"]")))
	k.hold()
	k.start(patient(c.calling(near, c.in(near, "sample", "lookup", "-type", "A", "vault").out)))
	k.callFor(time.Second)
	began := time.Now()
	if *rotating > 0 {
		c.rotatesEveryMinute(k, *rotating)
	}
	c.eventually("keys rotate on request", c.changeKeys)
	c.signal("node2", lab.Meshd, syscall.SIGKILL)
	c.must("meshctl", "lab", "start", "--name", c.name, "node2")
	c.eventually("the rotation has finished, and another one can start", c.changeKeys)
	k.callFor(2 * time.Second)
	k.none(began)
}

// tellsUnsealed returns an error unless net check, the metrics and the doctor report that node by has no WireGuard session with node.
func (c *cluster) tellsUnsealed(by, node string) error {
	if r := c.meshctl(by, "net", "check"); r.code == 0 || !strings.Contains(r.out+r.err, "encrypted packets to node "+node) {
		return fmt.Errorf("net check: %v", r)
	}
	if age := c.metric(by, fmt.Sprintf("meshd_wireguard_handshake_age_seconds{node=%q}", node)); !math.IsInf(age, 1) {
		return fmt.Errorf("metrics: the last handshake was %v seconds ago", age)
	}
	if found := c.problems(); !strings.Contains(found, by+": encryption: no WireGuard session with "+node) {
		return fmt.Errorf("doctor: %s", found)
	}
	return nil
}

// encrypts returns an error unless a node has a WireGuard session with the other node.
func (c *cluster) encrypts(node string) error {
	ages := c.metrics(node, "meshd_wireguard_handshake_age_seconds")
	for _, age := range ages {
		if age < 180 && c.metric(node, `meshd_peers{transport="wireguard"}`) == 1 {
			return nil
		}
	}
	return fmt.Errorf("handshakes: %v", ages)
}

// patient returns a spec with a long timeout for busy machines. Lost packets still cause failures.
func patient(s probe.Spec) probe.Spec {
	s.Every, s.Timeout = 100*time.Millisecond, 20*time.Second
	return s
}

// rotatesEveryMinute lets the managers rotate the keys every minute for the duration d.
func (c *cluster) rotatesEveryMinute(k *calls, d time.Duration) {
	c.t.Helper()
	before := c.keyEpoch("node2")
	if r := c.meshctl("node1", "swarm", "rotate-keys", "--every", "1m"); r.code != 0 {
		c.t.Fatalf("rotate-keys --every 1m: %v", r)
	}
	k.callFor(d)
	changes := c.keyEpoch("node2") - before
	c.t.Logf("the keys changed %d times in %v", changes, d)
	if int(changes) < int(d/time.Minute)*3/4 { // a rotation may be delayed by a busy node
		c.t.Errorf("the keys changed only %d times in %v", changes, d)
	}
	if r := c.meshctl("node1", "swarm", "rotate-keys", "--every", "24h"); r.code != 0 {
		c.t.Fatalf("rotate-keys --every 24h: %v", r)
	}
}

// changeKeys starts a key rotation. It returns an error if the previous one has not finished.
func (c *cluster) changeKeys() error {
	r := c.meshctl("node1", "swarm", "rotate-keys")
	if r.code == 0 {
		return nil
	}
	if !strings.Contains(r.err, "the previous key rotation has not finished on") {
		c.t.Errorf("rotate-keys failed for another reason: %v", r)
	}
	return fmt.Errorf("rotate-keys: %v", r)
}

// keyEpoch returns the epoch of a node's newest WireGuard key.
func (c *cluster) keyEpoch(node string) uint64 {
	c.t.Helper()
	var keys []struct{ Epoch uint64 }
	r := c.on(node, "cat", filepath.Join("/var/lib/meshd-lab", c.name, node, "meshd", "wireguard.json"))
	if err := json.Unmarshal([]byte(r.out), &keys); err != nil || len(keys) == 0 {
		c.t.Fatalf("keys of %s: %v, %v", node, err, r)
	}
	return keys[0].Epoch
}

// testRemovedNode checks that a removed node no longer reaches containers on encrypted networks, even if its own daemon does nothing.
func testRemovedNode(t *testing.T, c *cluster) {
	near, far := c.taskOf("vault", "node1"), c.taskOf("vault", "node2")
	k := c.call()
	k.start(c.calling(far, c.addrOn(near, "secret")))
	k.callFor(time.Second)
	c.signal("node2", lab.Meshd, syscall.SIGKILL) // a running daemon would stop its tasks
	k.calm(time.Second)
	removed := time.Now()
	c.mustDocker("node1", "node", "rm", "--force", "node2")
	p, last := k.probes[0], removed
	c.eventually("no call of the removed node succeeds any more", func() error {
		for _, s := range p.Between(last, time.Now()) {
			if s.OK {
				last = s.Start.Add(s.Took)
			}
		}
		if time.Since(last) < 2*p.Timeout {
			return fmt.Errorf("the last one succeeded %v after the removal", last.Sub(removed))
		}
		return nil
	})
	t.Logf("the last call succeeded %.2fs after the removal", last.Sub(removed).Seconds())
}
