package dispatcher

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

// A node may change the status of its tasks often, but every change is written to the raft log.
func TestLogLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		const tasks = 200
		for i := range tasks {
			w.Add(dispatchertest.Task(fmt.Sprint("t", i), "web", "n1", byte(i), swarm.TaskStateRunning))
		}
		w.Add(dispatchertest.Task("other", "web", "n2", 250, swarm.TaskStateAssigned))
		d := w.start(Config{Config: liveness.Config{Coalesce: time.Millisecond}})
		stored, rejected := 0, 0
		reports := long.Size(11, 20) // 11 is just above the burst
		for i := range reports {
			var r protocol.StatusReport
			for n := range tasks {
				text := strings.Repeat(fmt.Sprint(i%10), protocol.MaxStatusText)
				r.Updates = append(r.Updates, protocol.StatusUpdate{TaskID: fmt.Sprint("t", n), Status: swarm.TaskStatus{State: swarm.TaskStateRunning, Message: text, Err: text}})
			}
			switch code, text := call(t, rpc.Handler(d.handleStatus), "n1", r); code {
			case http.StatusOK:
				stored++
			case http.StatusTooManyRequests:
				rejected++
			default:
				t.Fatalf("%d: %s", code, text)
			}
		}
		if stored < 5 || rejected == 0 {
			t.Errorf("%d reports of 1.6 MB were stored, %d rejected", stored, rejected)
		}
		one := protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: "other", Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}}}
		if code, text := call(t, rpc.Handler(d.handleStatus), "n2", one); code != http.StatusOK {
			t.Errorf("another node: %d %s", code, text)
		}
	})
}

// Each change of a container is a small entry in the raft log, but all nodes on its networks get its names again.
func TestChangesOfContainersAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const containers = 100
		w, d := newAttachTestCluster(t)
		report := protocol.AttachedReport{}
		for i := range containers {
			c := onNetworks(fmt.Sprint("c", i), dispatchertest.MeshNet, "att")
			c.Networks[1].Aliases = slices.Repeat([]string{strings.Repeat("x", 100)}, 30)
			report.Containers = append(report.Containers, c)
		}
		if _, err := d.reconcileAttached(t.Context(), "n1", report); err != nil {
			t.Fatal(err)
		}
		eventually.True(t, "the addresses of the containers", func() bool {
			all := w.attachments("n1")
			return !slices.ContainsFunc(all, func(a *store.Task) bool { return len(a.NetworksAttachments) < 2 })
		})
		for i, c := range report.Containers {
			a := w.attachments("n1")[slices.IndexFunc(w.attachments("n1"), func(a *store.Task) bool { return a.ID == c.TaskID })]
			for n := range c.Networks {
				report.Containers[i].Networks[n].Addrs = a.NetworksAttachments[n].Addresses
			}
		}
		changed, rejected := 0, 0
		for range 60 {
			for i := range report.Containers {
				report.Containers[i].Running = !report.Containers[i].Running
			}
			reply, err := d.reconcileAttached(t.Context(), "n1", report)
			switch {
			case err == nil && len(reply.Refused) == 0:
				changed++
			case errdefs.IsResourceExhausted(err):
				rejected++
			default:
				t.Fatalf("%v, %+v", err, reply)
			}
		}
		if changed < 10 || rejected < 10 {
			t.Errorf("%d reports of %d changed containers were stored, %d rejected", changed, containers, rejected)
		}
		if _, err := d.reconcileAttached(t.Context(), "n2", protocol.AttachedReport{Containers: []protocol.Attached{onNetworks("other", dispatchertest.MeshNet, "att")}}); err != nil {
			t.Errorf("another node: %v", err)
		}
	})
}

// The listening ports of tasks of published services are sent to all nodes. A node may change them with each report.
func TestChangesOfPortsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		for i := range protocol.MaxStatusUpdates {
			one := dispatchertest.Task(fmt.Sprint("t", i), "web", "n1", byte(i), swarm.TaskStateRunning)
			one.Exposed = []uint16{80}
			w.Add(one)
		}
		d := w.start(Config{})
		if err := d.changeLimit.Wait(t.Context(), "n1", changesBurst); err != nil {
			t.Fatal(err)
		}
		report := func(message string, ports ...uint16) (status int) {
			var r protocol.StatusReport
			for i := range protocol.MaxStatusUpdates {
				r.Updates = append(r.Updates, protocol.StatusUpdate{
					TaskID: fmt.Sprint("t", i), Status: swarm.TaskStatus{State: swarm.TaskStateRunning, Message: message}, Exposed: ports,
				})
			}
			status, _ = call(t, rpc.Handler(d.handleStatus), "n1", r)
			return status
		}
		const reports = 20
		var rejected atomic.Int64
		var calls sync.WaitGroup
		for i := range reports {
			calls.Go(func() {
				if report(fmt.Sprint(i), uint16(1000+i)) == http.StatusTooManyRequests {
					rejected.Add(1)
				}
			})
		}
		calls.Wait()
		if n := rejected.Load(); n < reports/2 || n == reports {
			t.Errorf("%d of %d reports with other ports were rejected", n, reports)
		}
		if status := report("no ports"); status != http.StatusOK {
			t.Errorf("a report without ports: %d", status)
		}
	})
}

// Reports without changes cost time, too. Those at the start of a session are not delayed.
func TestStatusLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestCluster(t).start(Config{})
		all := protocol.StatusReport{Updates: make([]protocol.StatusUpdate, protocol.MaxStatusUpdates)}
		start := time.Now()
		for range statusesBurst / protocol.MaxStatusUpdates {
			if code, text := call(t, rpc.Handler(d.handleStatus), "n1", all); code != http.StatusOK {
				t.Fatalf("%d: %s", code, text)
			}
		}
		if passed := time.Since(start); passed > statusesBurst/protocol.MaxStatusUpdates*d.cfg.Coalesce {
			t.Errorf("the first reports took %s", passed)
		}
		var rejected atomic.Int64
		var calls sync.WaitGroup
		for range 100 {
			calls.Go(func() {
				if code, _ := call(t, rpc.Handler(d.handleStatus), "n1", all); code == http.StatusTooManyRequests {
					rejected.Add(1)
				}
			})
		}
		calls.Wait()
		if n := rejected.Load(); n < 50 || n == 100 {
			t.Errorf("%d of 100 more reports were rejected", n)
		}
	})
}

// Each session starts with the full state of the cluster.
func TestSessionLimit(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	const calls = 3 * sessionsBurst
	codes := make(chan int, calls)
	for range calls {
		go func() {
			code, _ := call(t, d.handleSession, "n1", protocol.SessionRequest{Description: current(swarm.NodeDescription{})})
			codes <- code
		}()
	}
	rejected := 0
	for range calls - 1 { // each session replaces the one before, and the last one stays open
		if <-codes == http.StatusTooManyRequests {
			rejected++
		}
	}
	if rejected < sessionsBurst || rejected > calls-sessionsBurst {
		t.Errorf("%d of %d sessions rejected", rejected, calls)
	}
	if d.sessionOf("n1") == nil {
		t.Error("the node has no session")
	}
}

// A node that leaves before its first session is removed, but keeps its certificate.
func TestSessionLimitOfUnknownNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestCluster(t).start(Config{})
		const calls = 3 * sessionsBurst
		var rejected atomic.Int64
		var all sync.WaitGroup
		for range calls {
			all.Go(func() {
				if code, _ := call(t, d.handleSession, "gone", protocol.SessionRequest{}); code == http.StatusTooManyRequests {
					rejected.Add(1)
				}
			})
		}
		all.Wait()
		if n := rejected.Load(); n < sessionsBurst || n > calls-sessionsBurst {
			t.Errorf("%d of %d sessions rejected, the others watch the store", n, calls)
		}
	})
}

// slowLeader counts the drain requests that it gets at a time.
type slowLeader struct{ now, most, all atomic.Int64 }

func (s *slowLeader) Call(_ context.Context, _, path string, _, _ any) error {
	if path == pathRelayDrained {
		s.most.Store(max(s.most.Load(), s.now.Add(1)))
		defer s.now.Add(-1)
		time.Sleep(time.Millisecond)
		s.all.Add(1)
	}
	return nil
}

// A drain takes time and checks all nodes repeatedly.
func TestDrainRequestsAreSerialized(t *testing.T) {
	w := newTestCluster(t)
	id := store.NewID()
	w.Add(dispatchertest.Task(id, "web", "n1", 9, swarm.TaskStateRunning))
	var leader slowLeader
	d := w.start(Config{Config: liveness.Config{Leader: follower, Caller: &leader}})
	var calls sync.WaitGroup
	for range 50 {
		calls.Go(func() { call(t, rpc.Handler(d.handleDrained), "n1", protocol.DrainedRequest{TaskID: id}) })
	}
	calls.Wait()
	if leader.most.Load() != 1 || leader.all.Load() != 50 {
		t.Errorf("%d requests, %d at a time", leader.all.Load(), leader.most.Load())
	}
	for _, bad := range []string{"", strings.Repeat("t", 1<<16)} {
		if code, text := call(t, rpc.Handler(d.handleDrained), "n1", protocol.DrainedRequest{TaskID: bad}); code != http.StatusBadRequest || len(text) > 1000 {
			t.Errorf("an ID of %d bytes: %d, %d bytes", len(bad), code, len(text))
		}
	}
	if leader.all.Load() != 50 {
		t.Error("a request with an invalid ID reached the leader")
	}
}

func TestWarningLimit(t *testing.T) {
	w := newTestCluster(t)
	var log lockedBuffer
	d := w.start(Config{Config: liveness.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}})
	for _, node := range []string{"n1", "n2"} {
		for range 100 {
			d.recordAck(node, protocol.Ack{Networks: map[string]uint64{strings.Repeat("n", 100): 1}})
		}
	}
	for _, node := range []string{"n1", "n2"} {
		if n := strings.Count(log.String(), "node="+node); n == 0 || n > 2*warningsBurst {
			t.Errorf("%d lines about node %s", n, node)
		}
	}
}
