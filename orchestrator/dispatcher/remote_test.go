package dispatcher

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
)

// serve runs the dispatcher on a real server on the loopback interface.
func serve(t *testing.T, k *certs.Keeper, d *Dispatcher) string {
	t.Helper()
	server := rpc.NewServer(rpc.Config{Keeper: k})
	d.Register(server)
	if err := server.Listen("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- server.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return server.Addr().String()
}

// TestRemoteCalls runs a leader, a follower and a node that communicate over TLS.
func TestRemoteCalls(t *testing.T) {
	w := newTestCluster(t)
	w.Change(func(tx *store.Tx) { // until the leader gets a heartbeat
		n := *tx.Node("n2")
		n.Status.State = swarm.NodeStateUnknown
		tx.Update(&n)
	})
	ca, err := certs.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	manager := certstest.Keeper(t, ca, t.TempDir(), "n1", certs.RoleManager)
	var leaderAddr string
	leader := w.start(Config{DrainTimeout: time.Minute})
	leaderAddr = serve(t, manager, leader)
	relay := rpc.NewClient(manager)
	defer relay.Close()
	f := w.start(Config{Config: liveness.Config{
		Leader: func() (string, string, bool) { return "n1", leaderAddr, false },
		Caller: relay, Relay: 20 * time.Millisecond,
	}, DrainTimeout: time.Minute})
	addr := serve(t, certstest.Keeper(t, ca, t.TempDir(), "n3", certs.RoleManager), f)

	client := rpc.NewClient(certstest.Keeper(t, ca, t.TempDir(), "n2", certs.RoleWorker))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	req := protocol.SessionRequest{DataAddr: netip.MustParseAddr("::ffff:192.0.2.2")}
	req.Description = current(swarm.NodeDescription{Hostname: "two"})
	stream, err := client.Open(ctx, addr, protocol.PathSession, req)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	read := func(ok func(protocol.Message) bool) {
		t.Helper()
		for {
			var m protocol.Message
			if err := stream.Next(&m); err != nil {
				t.Fatal(err)
			}
			if ok(m) {
				return
			}
		}
	}
	read(func(m protocol.Message) bool { return m.Tasks != nil && m.Tasks.Full })
	eventually.True(t, "the description", func() bool {
		n := w.Node("n2")
		return n.Hostname() == "two" && n.Status.Addr == "192.0.2.2"
	})
	acks, err := client.OpenSink(ctx, addr, protocol.PathAcks)
	if err != nil {
		t.Fatal(err)
	}
	defer acks.Close()
	eventually.True(t, "a heartbeat of n2 at the leader", func() bool {
		if err := acks.Send(protocol.Ack{Same: true}); err != nil {
			t.Fatal(err)
		}
		return w.Node("n2").Status.State == swarm.NodeStateReady
	})

	second := store.NewID()
	w.Add(dispatchertest.Task(second, "web", "n2", 12, swarm.TaskStateAssigned))
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	read(func(m protocol.Message) bool { return m.Tasks != nil && len(m.Tasks.Set) == 1 })
	report := func(id string, state swarm.TaskState) error {
		return client.Call(ctx, addr, protocol.PathStatus, protocol.StatusReport{
			Updates: []protocol.StatusUpdate{{TaskID: id, Status: swarm.TaskStatus{State: state}}},
		}, &struct{}{})
	}
	if err := report(second, swarm.TaskStateRunning); err != nil {
		t.Fatal(err)
	}
	if err := report("w1", swarm.TaskStateFailed); !errdefs.IsPermissionDenied(err) {
		t.Errorf("task of another node: %v", err)
	}
	var revision uint64
	read(func(m protocol.Message) bool {
		if stateIn(&m, dispatchertest.UserNet, second) != protocol.EndpointServing {
			return false
		}
		revision = networkIn(&m, dispatchertest.UserNet).Revision
		return true
	})
	if err := acks.Send(protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: revision}}); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the acknowledgement at the leader", func() bool { return leader.liveness.Acked("n2", dispatchertest.UserNet) == revision })

	w.Set(second, swarm.TaskStateRunning, swarm.TaskStateShutdown)
	withdrawn := w.Index()
	eventually.True(t, "the drain", func() bool { i, _ := leader.cache.withdrawnIndex(second); return i == withdrawn })
	for _, n := range []string{"n1", "n3"} {
		leader.liveness.Ack(n, protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: withdrawn, dispatchertest.MeshNet: withdrawn}})
	}
	if err := acks.Send(protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: withdrawn, dispatchertest.MeshNet: withdrawn}}); err != nil {
		t.Error(err)
	}
	if err := acks.Send(protocol.Ack{Same: true}); err != nil {
		t.Error(err)
	}
	var reply protocol.DrainedReply
	if err := client.Call(ctx, addr, protocol.PathDrained, protocol.DrainedRequest{TaskID: second}, &reply); err != nil || len(reply.Late) > 0 {
		t.Errorf("drained: %+v, %v", reply, err)
	}
	if err := client.Call(ctx, addr, "/v1/relay", struct{}{}, &struct{}{}); !errdefs.IsPermissionDenied(err) {
		t.Errorf("relay request of a worker: %v", err)
	}

	stranger := rpc.NewClient(certstest.Keeper(t, ca, t.TempDir(), "stranger", certs.RoleWorker))
	defer stranger.Close()
	if s, err := stranger.Open(ctx, addr, protocol.PathSession, req); err == nil {
		err = s.Next(&protocol.Message{})
		s.Close()
		if !errdefs.IsUnavailable(err) {
			t.Errorf("session of an unknown node: %v", err)
		}
	} else if !errdefs.IsUnavailable(err) {
		t.Errorf("request of an unknown node: %v", err)
	}
}
