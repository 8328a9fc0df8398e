package dispatcher

import (
	"context"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Services with a constraint on a hostname, and overlay traffic to an address, must not move to a
// node that claims the hostname or address of another one.
func TestNodesKeepHostnamesAndAddresses(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	describe := func(node, hostname, addr string) {
		t.Helper()
		req := protocol.SessionRequest{Description: swarm.NodeDescription{Hostname: hostname}, DataAddr: netip.MustParseAddr(addr)}
		if err := d.submit(t.Context(), report{node: node, description: &req}); err != nil {
			t.Fatal(err)
		}
	}
	onDB1, err := placement.ParseConstraints([]string{"node.hostname==db1"})
	if err != nil {
		t.Fatal(err)
	}
	describe("n2", "db1", "192.0.2.2")
	describe("n3", "w3", "192.0.2.3")
	describe("n3", "db1", "192.0.2.2")
	n3 := w.Node("n3")
	if !placement.Match(onDB1, w.Node("n2")) || placement.Match(onDB1, n3) {
		t.Error("the constraint does not match only the node that had the hostname first")
	}
	if n3.DataAddr.IsValid() || n3.Status.Addr != "192.0.2.3" || n3.Why() != reasons.Conflict {
		t.Errorf("n3 is at %s (%s): %s", n3.DataAddr, n3.Status.Addr, n3.Status.Message)
	}
	before := w.Index()
	if describe("n3", "db1", "192.0.2.2"); w.Index() != before {
		t.Error("the same description changed the store")
	}

	// When n2 is removed, its hostname and address are free.
	w.Change(func(tx *store.Tx) { tx.Remove(tx.Node("n2")) })
	describe("n3", "db1", "192.0.2.2")
	if n3 := w.Node("n3"); !placement.Match(onDB1, n3) || n3.DataAddr.String() != "192.0.2.2" || n3.Status.Message != "" {
		t.Errorf("after n2 was removed, n3 is %s at %s: %s", n3.Description.Hostname, n3.DataAddr, n3.Status.Message)
	}
}

// A node in a container connects from the address of the node that hosts it.
func TestNodesKeepTheAddressTheyConnectFrom(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	addr := netip.MustParseAddr("192.0.2.2")
	for _, node := range []string{"n2", "n3"} {
		req := protocol.SessionRequest{Description: swarm.NodeDescription{Hostname: node}, DataAddr: addr}
		if err := d.submit(t.Context(), report{node: node, description: &req, from: addr}); err != nil {
			t.Fatal(err)
		}
	}
	if n2, n3 := w.Node("n2"), w.Node("n3"); n2.DataAddr != addr || n3.DataAddr == addr || n3.Why() != reasons.Conflict {
		t.Errorf("n2 is at %s and n3 at %s: %s", n2.DataAddr, n3.DataAddr, n3.Status.Message)
	}
}

// Firewalls must accept a node that connects from another address than it uses for overlay traffic.
func TestNodesLearnTheSourceOfConnections(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	data, other := netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("198.51.100.2")
	for _, c := range []struct {
		from, want netip.Addr
		own        bool
	}{{from: other, want: other}, {from: netip.IPv6Loopback(), own: true, want: other}, {from: data}} {
		if err := d.submit(t.Context(), report{node: "n2", description: &protocol.SessionRequest{DataAddr: data}, from: c.from, own: c.own}); err != nil {
			t.Fatal(err)
		}
		if got := render.Node(w.Node("n2")).Source; got != c.want {
			t.Errorf("after a session from %v, the source is %v, want %v", c.from, got, c.want)
		}
	}
}

// Two managers accept the same new hostname from different nodes at the same time.
func TestConcurrentRenames(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	rename := func(d *Dispatcher, node string) {
		req := protocol.SessionRequest{Description: swarm.NodeDescription{Hostname: "web"}}
		r := report{node: node, description: &req}
		if err := d.storeDescription(t.Context(), r); err != nil {
			t.Error(err)
		}
	}
	other := New(Config{Config: liveness.Config{Store: w.Store, Proposer: storetest.Interrupted(w.Proposer, func() { rename(d, "n2") }), Leader: d.cfg.Leader}})
	done := make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { done <- other.recordReports(ctx) }()
	rename(other, "n3")
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if w.Node("n2").HostnameTaken() || !w.Node("n3").HostnameTaken() {
		t.Errorf("hostnames %q and %q", w.Node("n2").Description.Hostname, w.Node("n3").Description.Hostname)
	}
}
