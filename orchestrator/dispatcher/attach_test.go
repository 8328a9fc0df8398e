package dispatcher

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/attachments"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

// newAttachTestCluster returns a testCluster with a running allocator and two attachable networks.
func newAttachTestCluster(t *testing.T) (*testCluster, *Dispatcher) {
	w := newTestCluster(t)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	loop := allocator.New(allocator.Config{Store: w.Store, Proposer: w.Proposer, Log: slog.New(slog.DiscardHandler)})
	go func() { done <- loop.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	w.Change(func(tx *store.Tx) {
		for _, n := range []*store.Network{dispatchertest.Network("att", 4098, "10.1.0.0/24", false), dispatchertest.Network("btt", 4099, "10.2.0.0/30", false)} {
			n.Spec.Attachable = true
			tx.Create(n)
		}
	})
	return w, w.start(Config{})
}

func (w *testCluster) attachments(node string) (out []*store.Task) {
	w.Store.View(func(v *store.View) {
		for _, t := range v.TasksOnNode(node) {
			if t.Attached() {
				out = append(out, t)
			}
		}
	})
	return out
}

// containerIDFor returns a container ID derived from a name.
func containerIDFor(name string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(name))) }

// container returns the report of a container that was attached with the addresses of reply.
func container(reply protocol.AttachReply, name string, running bool) protocol.Attached {
	return protocol.Attached{TaskID: reply.TaskID, ContainerID: containerIDFor(name), Name: name, Running: running, Networks: reply.Networks}
}

func TestAttach(t *testing.T) {
	w, d := newAttachTestCluster(t)
	ctx := context.Background()
	to := func(target string, addrs ...netip.Addr) protocol.AttachRequest {
		return protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: target, Addrs: addrs, Aliases: []string{"alias"}}}}
	}
	for want, c := range map[string]struct {
		req protocol.AttachRequest
		is  func(error) bool
	}{
		"network nope not found":         {to("nope"), errdefs.IsNotFound},
		"network user-net not manually":  {to("user-net"), errdefs.IsPermissionDenied},
		"does not belong to any of this": {to("att", netip.MustParseAddr("10.9.0.1")), errdefs.IsInvalidArgument},
		"10.1.0.1":                       {to("att", netip.MustParseAddr("10.1.0.1")), errdefs.IsConflict}, // the gateway's
	} {
		if _, err := d.attach(ctx, "n1", c.req); err == nil || !c.is(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	if left := w.attachments("n1"); len(left) != 0 {
		t.Fatalf("%d attachments are left after rejected requests", len(left))
	}

	one, err := d.attach(ctx, "n1", to("att", netip.MustParseAddr("10.1.0.10")))
	if err != nil {
		t.Fatal(err)
	}
	if len(one.Networks) != 2 || one.Networks[0].ID != dispatchertest.MeshNet || one.Networks[1].Addrs[0].String() != "10.1.0.10/24" || one.Networks[1].Name != "att-net" {
		t.Errorf("reply: %+v", one)
	}
	if _, err := d.attach(ctx, "n2", to("att", netip.MustParseAddr("10.1.0.10"))); !errdefs.IsConflict(err) {
		t.Errorf("address in use: %v", err)
	}
	if _, err := d.attach(ctx, "n2", protocol.AttachRequest{TaskID: one.TaskID}); !errdefs.IsPermissionDenied(err) {
		t.Errorf("attachment of another node: %v", err)
	}
	more := to("btt")
	more.TaskID = one.TaskID
	two, err := d.attach(ctx, "n1", more)
	if err != nil || two.TaskID != one.TaskID || two.Networks[1].ID != "btt" || two.Networks[0].Addrs[0] != one.Networks[0].Addrs[0] {
		t.Errorf("connected to a second network: %+v, %v", two, err)
	}
	if _, err := d.attach(ctx, "n2", to("btt")); err == nil || !strings.Contains(err.Error(), "btt-net") {
		t.Errorf("network without free addresses: %v", err)
	}
	if n := len(w.attachments("n2")); n != 0 {
		t.Errorf("%d attachments are left after rejected requests", n)
	}
}

// A request fails at once when its network is removed, or the container is disconnected from it.
func TestAttachFailsWithoutNetwork(t *testing.T) {
	w := newTestCluster(t) // has no allocator
	att := dispatchertest.Network("att", 4098, "10.1.0.0/24", false)
	att.Spec.Attachable = true
	w.Change(func(tx *store.Tx) { tx.Create(att) })
	d := w.start(Config{})
	for what, remove := range map[string]func(*store.Task){
		"disconnected": func(a *store.Task) {
			report := protocol.AttachedReport{Containers: []protocol.Attached{{TaskID: a.ID, Networks: []protocol.AttachedTo{{ID: dispatchertest.MeshNet}}}}}
			if _, err := d.reconcileAttached(t.Context(), "n1", report); err != nil {
				t.Error(err)
			}
		},
		"removed": func(*store.Task) { w.Change(func(tx *store.Tx) { tx.Remove(tx.Network("att")) }) },
	} {
		w.Change(func(tx *store.Tx) {
			if tx.Network("att") == nil {
				tx.Create(att)
			}
		})
		done := make(chan error, 1)
		go func() {
			_, err := d.attach(t.Context(), "n1", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}})
			done <- err
		}()
		eventually.True(t, "the request", func() bool { return len(w.attachments("n1")) == 1 })
		remove(w.attachments("n1")[0])
		if err := <-done; !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "disconnected from it") {
			t.Errorf("%s: %v", what, err)
		}
		if left := w.attachments("n1"); len(left) != 0 {
			t.Errorf("%s: %d attachments are left", what, len(left))
		}
	}
	if n := len(d.allocationWaiters.waiting); n != 0 {
		t.Errorf("%d requests still wait", n)
	}
}

// A failed request must not restore an address that the container has released meanwhile. Another task may have it now.
func TestFailedAttachKeepsReleases(t *testing.T) {
	w := newTestCluster(t) // has no allocator
	addr := netip.MustParsePrefix("10.1.0.10/24")
	w.Change(func(tx *store.Tx) {
		for _, n := range []*store.Network{dispatchertest.Network("att", 4098, "10.1.0.0/24", false), dispatchertest.Network("btt", 4099, "10.2.0.0/24", false)} {
			n.Spec.Attachable = true
			tx.Create(n)
		}
		a := attachments.New("n1", store.NewID())
		a.Status.State = swarm.TaskStateRunning
		a.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: dispatchertest.MeshNet}, {Target: "att"}}
		a.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: "att"}, Addresses: []netip.Prefix{addr}}}
		tx.Create(a)
	})
	d := w.start(Config{})
	id := w.attachments("n1")[0].ID
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := d.attach(ctx, "n1", protocol.AttachRequest{TaskID: id, Networks: []protocol.AttachTo{{Target: "btt"}}})
		done <- err
	}()
	eventually.True(t, "the request", func() bool { return len(w.attachments("n1")[0].Spec.Networks) == 3 })
	left := protocol.Attached{TaskID: id, Running: true, Networks: []protocol.AttachedTo{{ID: dispatchertest.MeshNet}, {ID: "btt"}}}
	if _, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{left}}); err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := <-done; err == nil {
		t.Error("the request succeeded without an address")
	}
	if a := w.attachments("n1")[0]; len(a.NetworksAttachments) != 0 || len(a.Spec.Networks) != 1 || a.Spec.Networks[0].Target != dispatchertest.MeshNet {
		t.Errorf("after the failed request, the container is on %v with the addresses %v", a.Spec.Networks, a.NetworksAttachments)
	}
}

func TestReportedAttachments(t *testing.T) {
	w, d := newAttachTestCluster(t)
	ctx := context.Background()
	report := func(node string, partial bool, containers ...protocol.Attached) protocol.AttachedReply {
		t.Helper()
		reply, err := d.reconcileAttached(ctx, node, protocol.AttachedReport{Containers: containers, Partial: partial})
		if err != nil {
			t.Fatal(err)
		}
		return reply
	}
	endpoint := func() (e protocol.Endpoint, found bool) {
		w.Store.View(func(v *store.View) {
			for _, n := range sentNetworks(v, "n1") {
				for _, e = range n.Endpoints {
					if found = found || n.ID == "att"; found {
						return
					}
				}
			}
		})
		return e, found
	}
	one, err := d.attach(ctx, "n1", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}})
	if err != nil {
		t.Fatal(err)
	}
	if report("n1", true); len(w.attachments("n1")) != 1 {
		t.Fatal("a partial report removed an attachment whose container is being created")
	}
	if e, found := endpoint(); !found || e.State != protocol.EndpointStarting || e.Name != "" {
		t.Errorf("before the container exists: %+v, %v", e, found)
	}
	one.Networks[1].Aliases = []string{"a"}
	report("n1", false, container(one, "c", true))
	if e, found := endpoint(); !found || e.State != protocol.EndpointServing || e.Name != "c" || e.ContainerID != containerIDFor("c") || e.Aliases[0] != "a" {
		t.Errorf("running: %+v", e)
	}
	before := w.Index()
	if reply := report("n1", false, container(one, "c", true)); w.Index() != before || reply.Again || len(reply.Refused) > 0 {
		t.Errorf("the same report changed the store from index %d to %d: %+v", before, w.Index(), reply)
	}
	report("n1", false, container(one, "renamed", false))
	if e, _ := endpoint(); e.State != protocol.EndpointStarting || e.Name != "renamed" {
		t.Errorf("renamed and stopped: %+v", e)
	}
	report("n1", false, container(one, "renamed", true))
	if e, _ := endpoint(); e.State != protocol.EndpointServing {
		t.Errorf("started again: %+v", e)
	}
	if reply := report("n2", false, container(one, "other", true)); len(reply.Refused) != 2 {
		t.Errorf("attachment of another node: %+v", reply)
	}
	report("n1", false)
	if left := w.attachments("n1"); len(left) != 0 {
		t.Errorf("%d attachments are left after all were removed", len(left))
	}

	// A node that was marked down returns. Its containers keep their addresses if they are free.
	if reply := report("n1", false, container(one, "c", true)); !reply.Again {
		t.Errorf("before the allocator decided: %+v", reply)
	}
	w.waitSettled(report, container(one, "c", true))
	if e, found := endpoint(); !found || e.Addrs[0] != one.Networks[1].Addrs[0].Addr() {
		t.Errorf("after the node returned: %+v", e)
	}
	report("n1", false)
	other, err := d.attach(ctx, "n2", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att", Addrs: []netip.Addr{one.Networks[1].Addrs[0].Addr()}}}})
	if err != nil {
		t.Fatal(err)
	}
	var refused []protocol.Refused
	eventually.True(t, "a refusal", func() bool {
		refused = report("n1", false, container(one, "c", true)).Refused
		return len(refused) > 0
	})
	if !strings.Contains(refused[0].Reason, "in use by") {
		t.Errorf("address in use by another node: %+v", refused)
	}
	w.Change(func(tx *store.Tx) { tx.Remove(tx.Network("att")) })
	if reply := report("n2", false, container(other, "o", true)); len(reply.Refused) != 1 || reply.Refused[0].Reason != "the network was removed" {
		t.Errorf("removed network: %+v", reply)
	}
	if left := w.attachments("n2"); len(left) != 1 || len(left[0].Spec.Networks) != 1 {
		t.Errorf("attachments after their network was removed: %+v", left)
	}
}

// waitSettled repeats a report until the allocator has decided about it.
func (w *testCluster) waitSettled(report func(string, bool, ...protocol.Attached) protocol.AttachedReply, c protocol.Attached) {
	w.T.Helper()
	eventually.True(w.T, "the decision of the allocator", func() bool { return !report("n1", false, c).Again })
	report("n1", false, c) // the state changes only once there are addresses
	for _, k := range w.attachments("n1") {
		if k.Status.State != swarm.TaskStateRunning {
			w.T.Errorf("attachment is %s", k.Status.State)
		}
	}
}

func TestAttachToNodeLocalNetwork(t *testing.T) {
	w, d := newAttachTestCluster(t)
	w.Change(func(tx *store.Tx) {
		tx.Create(dispatchertest.LocalNetwork("lan", true))
		tx.Create(dispatchertest.LocalNetwork("closed", false))
	})
	ctx := context.Background()
	to := func(targets ...string) protocol.AttachRequest {
		var out protocol.AttachRequest
		for _, target := range targets {
			out.Networks = append(out.Networks, protocol.AttachTo{Target: target})
		}
		return out
	}
	reply, err := d.attach(ctx, "n1", to("lan-net"))
	if err != nil || len(reply.Local) != 1 || len(reply.Networks) != 0 || reply.TaskID != "" {
		t.Fatalf("reply: %+v, %v", reply, err)
	}
	if got := reply.Local[0]; got.Target != "lan-net" || got.Network.ID != "lan" || got.Network.Local.ConfigFrom.Network != "cfg" || got.Network.Local.DriverConfiguration.Name != "macvlan" {
		t.Errorf("network: %+v", got)
	}
	if _, err := d.attach(ctx, "n1", to("closed")); !errdefs.IsPermissionDenied(err) {
		t.Errorf("not attachable: %v", err)
	}
	if reply, err := d.attach(ctx, "left", to("lan-net")); !errdefs.IsUnavailable(err) || len(reply.Local) > 0 {
		t.Errorf("a node that has left: %+v, %v", reply, err)
	}
	if left := w.attachments("n1"); len(left) != 0 {
		t.Errorf("%d attachments are stored", len(left))
	}
	reply, err = d.attach(ctx, "n1", to("lan", "att"))
	if err != nil || len(reply.Local) != 1 || len(reply.Networks) != 2 || reply.Networks[1].ID != "att" {
		t.Errorf("together with an overlay network: %+v, %v", reply, err)
	}
}
