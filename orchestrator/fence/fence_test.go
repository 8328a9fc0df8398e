package fence

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestCheck(t *testing.T) {
	with := func(value string) swarm.Annotations {
		return swarm.Annotations{Labels: map[string]string{label.Fence: value}}
	}
	job := swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
	for _, c := range []struct {
		spec swarm.ServiceSpec
		want string
	}{
		{swarm.ServiceSpec{Annotations: with("true")}, ""},
		{swarm.ServiceSpec{Annotations: with("false"), Mode: job}, ""},
		{swarm.ServiceSpec{Annotations: with("true"), Mode: job}, "replicated or global"},
		{swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: with("true").Labels}}}, "deploy.labels"},
	} {
		if err := Check(&c.spec); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", c.spec, err, c.want)
		}
	}
}

// rig is a leader with the tasks a and b of one replica, and c of another. Each is on the node with the same name.
type rig struct {
	*testing.T
	store    *store.Store
	proposer *storetest.Proposer
	server   *Server
	noQuorum error
	resign   func()
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, resign: func() {}}
		r.store, r.proposer = storetest.New()
		service := &store.Service{}
		service.ID, service.Spec.Name, service.Spec.Labels = "s", "db", map[string]string{label.Fence: "true"}
		storetest.Create(t, r.store, r.proposer, service)
		for id, slot := range map[string]int{"a": 1, "b": 1, "c": 2} {
			task := &store.Task{Fenced: true}
			task.ID, task.ServiceID, task.NodeID, task.Slot, task.Status.State = id, "s", id, slot, swarm.TaskStateReady
			storetest.Create(t, r.store, r.proposer, task)
		}
		r.server = NewServer(Config{Store: r.store, Confirm: func(context.Context) error { return r.noQuorum }, Log: slog.New(slog.DiscardHandler)})
		r.elect()
		test(r)
	})
}

// elect begins a new term.
func (r *rig) elect() {
	r.resign()
	synctest.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	r.resign = cancel
	go r.server.Lead(ctx, r.proposer)
	synctest.Wait()
}

// want asks for a task's lease from a node.
func (r *rig) want(granted bool, node, task string) {
	r.Helper()
	reply, err := r.server.term.Load().answer(r.Context(), node, []string{task})
	if got := reply.Leases[task]; got.Granted != granted {
		r.Fatalf("node %s asks for task %s: got %+v, %v, want granted=%v", node, task, got, err, granted)
	}
}

func (r *rig) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestLeasePassesOnAfterExpiry(t *testing.T) {
	withRig(t, func(r *rig) {
		r.want(true, "a", "a")
		r.want(true, "c", "c")
		r.wait(Expiry - time.Second)
		r.want(true, "a", "a")
		r.wait(Expiry - time.Millisecond)
		r.want(false, "b", "b")
		r.wait(time.Millisecond)
		r.want(false, "a", "a")
		r.want(true, "b", "b")
	})
}

func TestNewLeaderWaitsForAWholeLease(t *testing.T) {
	withRig(t, func(r *rig) {
		r.want(true, "a", "a")
		r.wait(Expiry - time.Second)
		r.elect()
		r.wait(Expiry - time.Millisecond)
		r.want(false, "b", "b")
		r.wait(time.Millisecond)
		r.want(true, "b", "b")
	})
}

func TestOnlyItsNodeRenewsALeaseAndOnlyWithAQuorum(t *testing.T) {
	withRig(t, func(r *rig) {
		r.want(true, "a", "a")
		r.want(false, "b", "a")
		r.noQuorum = errors.New("no quorum")
		r.want(false, "a", "a")
	})
}

// A proposal that fails may still be committed.
func TestFailedGrantBlocksOthersButNoRenewals(t *testing.T) {
	withRig(t, func(r *rig) {
		r.want(true, "c", "c")
		r.proposer.Refuse(func(store.Batch) error { return errors.New("timeout") })
		r.want(false, "a", "a")
		r.want(true, "c", "c")
		r.proposer.Refuse(nil)
		r.want(false, "b", "b")
		r.want(true, "a", "a")
	})
}
