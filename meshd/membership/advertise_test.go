package membership

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func (m *testMachine) view(read func(*store.View)) { m.Node().Manager.Store().View(read) }

// join joins the swarm of a manager as a worker.
func (m *testMachine) join(manager *testMachine) error {
	r := swarm.JoinRequest{ListenAddr: m.addr, AdvertiseAddr: m.addr, RemoteAddrs: []string{manager.addr}}
	manager.view(func(v *store.View) { r.JoinToken = v.Cluster().JoinTokens.Worker })
	return m.Join(m.t.Context(), r)
}

func (m *testMachine) wantNodes(want int) {
	m.t.Helper()
	m.view(func(v *store.View) {
		if v.NodeCount() != want {
			m.t.Errorf("the swarm has %d nodes, want %d", v.NodeCount(), want)
		}
	})
}

// Nothing listens at the advertised port, as with a router that forwards only connections from outside, or after a typing error.
func TestManagerAdvertisesAnotherPort(t *testing.T) {
	t.Parallel()
	m, worker := newTestMachine(t), newTestMachine(t)
	advertised := strings.Replace(m.addr, ":22377", ":22378", 1)
	id, err := m.Init(t.Context(), swarm.InitRequest{ListenAddr: m.addr, AdvertiseAddr: advertised})
	if err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the manager has a session with itself", func() (confirmed bool) {
		m.view(func(v *store.View) { confirmed = v.Node(id).AddrConfirmed })
		return confirmed
	})
	if err := worker.join(m); err == nil || !strings.Contains(err.Error(), "it advertises "+advertised) {
		t.Errorf("join: %v, want an error with the advertised address", err)
	}
	m.wantNodes(1)
}

func TestNodesAgreeOnFreePorts(t *testing.T) {
	t.Parallel()
	m, worker := newTestMachine(t), newTestMachine(t)
	occupy := func(m *testMachine, port uint16) net.Listener {
		l, err := net.Listen("tcp", netip.AddrPortFrom(netip.MustParseAddrPort(m.addr).Addr(), port).String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	occupy(m, 27946)
	if _, err := m.Init(t.Context(), swarm.InitRequest{ListenAddr: m.addr, AdvertiseAddr: m.addr}); err != nil {
		t.Fatal(err)
	}
	if w := m.Status().Warnings; len(w) != 1 || !strings.Contains(w[0], "this swarm uses port 27956 for gossip") {
		t.Errorf("warnings %q, want one with the new port", w)
	}

	other := occupy(worker, 27956)
	if err := worker.join(m); err == nil || !strings.Contains(err.Error(), "address already in use: port 27956/tcp is in use on this machine by membership") {
		t.Errorf("join: %v, want an error with the swarm's port", err)
	}
	m.wantNodes(1)
	other.Close()
	if err := worker.join(m); err != nil {
		t.Fatal(err)
	}
	worker.stop()
	worker.start()
	if got := worker.Ports().Gossip; got != 27956 {
		t.Errorf("after a restart the worker has the gossip port %d, want 27956", got)
	}
	worker.stop()
	worker.cfg.Ports.Given.Gossip = true
	worker.start()
	if got := worker.Ports().Gossip; got != 27946 {
		t.Errorf("with --gossip-port 27946 the worker has the port %d", got)
	}

	given := newTestMachine(t)
	given.stop()
	given.cfg.Ports.Given.Gossip = true
	given.start()
	occupy(given, 27946)
	if _, err := given.Init(t.Context(), swarm.InitRequest{ListenAddr: given.addr, AdvertiseAddr: given.addr}); err == nil {
		t.Error("a swarm was created although the given port is in use")
	}
}
