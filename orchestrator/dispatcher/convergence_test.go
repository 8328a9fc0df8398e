package dispatcher

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/long"
)

// replica is the state that a node has after its messages.
type replica struct {
	tasks    map[string]swarm.TaskState // desired
	networks map[string]protocol.Network
}

func newReplica() *replica {
	return &replica{tasks: map[string]swarm.TaskState{}, networks: map[string]protocol.Network{}}
}

func (r *replica) apply(t *testing.T, m *protocol.Message) {
	t.Helper()
	if m.Tasks != nil {
		if m.Tasks.Full {
			clear(r.tasks)
		}
		for _, a := range m.Tasks.Set {
			r.tasks[a.Task.ID] = a.Task.DesiredState
		}
		for _, id := range m.Tasks.Remove {
			delete(r.tasks, id)
		}
	}
	if m.Tasks != nil && m.Tasks.Full {
		clear(r.networks)
	}
	for _, c := range m.Networks {
		n, ok := c.Apply(r.networks[c.ID])
		if !ok {
			t.Fatalf("%s at revision %d got a change from %d to %d", c.ID, r.networks[c.ID].Revision, c.From, c.Revision)
		}
		r.networks[c.ID] = n
	}
	for _, id := range m.NetworksGone {
		delete(r.networks, id)
	}
}

// networkText returns a network without its revision as text, for comparisons.
func networkText(t *testing.T, n protocol.Network) string {
	t.Helper()
	n.Revision = 0
	data, err := json.Marshal(n)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// A stale list would confirm a policy for a node that has just got a task on its network.
func TestNeededNetworksFollowCommits(t *testing.T) {
	w, rng := newTestCluster(t), newRand(t)
	commits := w.Store.Watch(nil)
	defer commits.Close()
	s, c := newSession("n1", w.Index(), nil), newCache(time.Now)
	for step := range 300 {
		w.Change(func(tx *store.Tx) { changeSomething(tx, rng, step) })
		for len(commits.C) > 0 {
			commit, changes := *<-commits.C, newChangeSet()
			c.apply(commit, changes)
			s.apply(commit.Index, changes)
		}
		w.Store.View(func(v *store.View) {
			if got, want := s.neededNetworks(v), render.NetworksOf(v, s.node); !slices.Equal(got, want) {
				t.Fatalf("step %d: got the networks %v, want %v", step, got, want)
			}
		})
	}
}

// Acknowledgements depend on the revisions that a session sends. Each network must have the state
// of its revision or a later one, revisions must increase, and in the end the node must have the
// current state.
func TestRevisions(t *testing.T) {
	const node = "n1"
	steps := long.Size(100, 400)
	w := newTestCluster(t)
	d := w.start(Config{Config: liveness.Config{Coalesce: time.Millisecond}})
	a := connect(t, d, node)
	rng := newRand(t)
	history := map[string]map[uint64][]string{dispatchertest.MeshNet: {}, dispatchertest.UserNet: {}}
	record := func() {
		w.Store.View(func(v *store.View) {
			for id := range history {
				at := []string{}
				for _, part := range splitNetwork(expectedNetwork(v, v.Network(id), node)) {
					at = append(at, networkText(t, part))
				}
				history[id][v.Index()] = at
			}
		})
	}
	record()
	var received []*protocol.Message
	for step := range steps {
		w.Change(func(tx *store.Tx) { changeSomething(tx, rng, step) })
		record()
		select {
		case m := <-a.messages:
			received = append(received, m)
		default:
		}
	}
	last := w.Index()
	r := newReplica()
	revisions := map[string]uint64{}
	check := func(m *protocol.Message) {
		t.Helper()
		before := keys(r.networks)
		r.apply(t, m)
		for _, c := range m.Networks {
			n := r.networks[c.ID]
			if n.Revision <= revisions[n.ID] && slices.Contains(before, n.ID) {
				t.Errorf("%s: revision %d after %d", n.ID, n.Revision, revisions[n.ID])
			}
			revisions[n.ID] = n.Revision
			for _, part := range splitNetwork(n) {
				if !seenAt(history[n.ID], n.Revision, last, networkText(t, part)) {
					t.Fatalf("%s at revision %d has an older state:\n%s", n.ID, n.Revision, networkText(t, part))
				}
			}
		}
	}
	for _, m := range received {
		check(m)
	}
	deadline := time.After(time.Minute)
	for !w.agrees(t, r, node) {
		select {
		case m := <-a.messages:
			check(m)
		case <-deadline:
			t.Fatalf("in the end the node has %+v", r)
		}
	}
}

// splitNetwork returns a network for each service and endpoint, because a message may bring a newer
// state of some and leave others as they are.
func splitNetwork(n protocol.Network) []protocol.Network {
	bare := n
	bare.Services, bare.Endpoints = nil, nil
	out := []protocol.Network{bare}
	for _, s := range n.Services {
		s.Ports = nil // depends on whether the service is in the feed, which may be newer
		one := bare
		one.Services = []protocol.Service{s}
		out = append(out, one)
	}
	for _, e := range n.Endpoints {
		one := bare
		one.Endpoints = []protocol.Endpoint{e}
		out = append(out, one)
	}
	return out
}

func keys(m map[string]protocol.Network) []string {
	var out []string
	for k := range m {
		out = append(out, k)
	}
	return out
}

// seenAt reports whether a network had a state at an index between first and last. Indexes without
// an entry did not change it.
func seenAt(history map[uint64][]string, first, last uint64, want string) bool {
	for first > 0 && history[first] == nil {
		first--
	}
	for i := first; i <= last; i++ {
		if slices.Contains(history[i], want) {
			return true
		}
	}
	return false
}

func (w *testCluster) agrees(t *testing.T, r *replica, node string) (ok bool) {
	w.Store.View(func(v *store.View) { ok = converged(t, v, r, node) })
	return ok
}

// converged reports whether a node has the current state.
func converged(t *testing.T, v *store.View, r *replica, node string) bool {
	want := expectedNetworks(v, node)
	ok := len(want) == len(r.networks)
	for _, n := range want {
		ok = ok && networkText(t, n) == networkText(t, r.networks[n.ID])
	}
	tasks := 0
	for _, x := range v.TasksOnNode(node) {
		if render.Assigned(x) {
			tasks++
			ok = ok && r.tasks[x.ID] == x.DesiredState
		}
	}
	return ok && tasks == len(r.tasks)
}
