package dispatcher

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/attachments"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

type labels = map[string]string

// enablePolicy lets some nodes enforce policy.
func (w *testCluster) enablePolicy(nodes ...string) {
	w.Change(func(tx *store.Tx) {
		for _, id := range nodes {
			n := *tx.Node(id)
			n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.NetworkPolicy)}
			tx.Update(&n)
		}
	})
}

func (w *testCluster) labelService(id string, l labels) {
	w.Change(func(tx *store.Tx) {
		s := *tx.Service(id)
		s.Spec.Labels = l
		tx.Update(&s)
	})
}

func (w *testCluster) labelSwarm(l labels) {
	w.Change(func(tx *store.Tx) {
		c := *tx.Cluster()
		c.Spec.Labels = l
		tx.Update(&c)
	})
}

// changePolicy makes a random change to something that policies depend on.
func (w *testCluster) changePolicy(rng *rand.Rand, step int) {
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	some := func(l labels) labels {
		maps.DeleteFunc(l, func(_, v string) bool { return v == "" })
		return l
	}
	mode := pick("", "", "audit", "deny")
	rules := some(labels{label.AllowFrom: pick("", "cache:1", "none"), label.AllowTo: pick("", "", "cache"), label.Policy: mode, store.StackLabel: pick("", "shop", "shop")})
	w.Change(func(tx *store.Tx) {
		switch rng.IntN(8) {
		case 0:
			c := *tx.Cluster()
			c.Spec.Labels = some(labels{label.PolicyOfStack + "shop": mode, label.Restricted: pick("", "192.0.2.0/24")})
			tx.Update(&c)
		case 1:
			n := *tx.Network(dispatchertest.UserNet)
			n.Spec.Labels = some(labels{label.Policy: mode})
			tx.Update(&n)
		case 2:
			if old := tx.Service(pick("web", "db")); old != nil {
				s := *old
				s.Spec.Labels = rules
				tx.Update(&s)
			}
		case 3:
			if old := tx.Service("shop_cache"); old != nil {
				tx.Remove(old)
				return
			}
			s := dispatchertest.Service("shop_cache", "elsewhere")
			s.Spec.Labels = labels{store.StackLabel: "shop"}
			tx.Create(s)
		case 4:
			t := *tx.Task("manual")
			t.Status.PortStatus.Ports = []swarm.PortConfig{{TargetPort: 1 + rng.Uint32N(9)}}
			tx.Update(&t)
		default:
			changeSomething(tx, rng, step)
		}
	})
}

// addWorkloads adds a task of db, hooks of both services, and an attachment.
func (w *testCluster) addWorkloads() {
	w.Add(dispatchertest.Task("replica", "db", "n1", 99, swarm.TaskStateRunning))
	for i, s := range []string{"web", "db"} {
		hook := dispatchertest.Task("hook-"+s, s, "n1", byte(100+i), swarm.TaskStateRunning)
		hook.Labels = labels{label.PreStart: "1"}
		w.Add(hook)
	}
	manual := dispatchertest.Task("manual", "", "n1", 102, swarm.TaskStateRunning)
	manual.Spec = swarm.TaskSpec{NetworkAttachmentSpec: &swarm.NetworkAttachmentSpec{}, Networks: []swarm.NetworkAttachmentConfig{{Target: dispatchertest.UserNet}}}
	manual.Labels = labels{label.AllowFrom: "web"}
	w.Add(manual)
}

func (r *replica) ack() protocol.Ack {
	a := protocol.Ack{Networks: map[string]uint64{}}
	for id, n := range r.networks {
		a.Networks[id] = n.Revision
	}
	return a
}

// Sessions also send while the cache is behind the store. Whenever it has caught up, the node must have the current policies, and its
// acknowledgement must count.
func TestPoliciesConverge(t *testing.T) {
	w, c, rng := newTestCluster(t), newCache(time.Now), newRand(t)
	w.addWorkloads()
	var tracker *policyTracker
	watcher := w.Store.Watch(func(v *store.View) { c.reset(v.Index(), v.Services()); tracker = newPolicyTracker(v) })
	defer watcher.Close()
	s, r := newSession("n1", c.appliedIndex(), nil), newReplica()
	send := func(v *store.View) {
		if m := s.next(v, c); m != nil {
			r.apply(t, m)
		}
	}
	for step := range 1000 {
		if step == 20 {
			w.enablePolicy()
		}
		for range 1 + rng.IntN(3) {
			w.changePolicy(rng, step)
		}
		for c.appliedIndex() < w.Store.Changed() {
			commit, changes := *<-watcher.C, newChangeSet()
			w.Store.View(func(v *store.View) {
				send(v)
				changes.addServiceTasks(v, commit)
				tracker.observe(v, commit, changes)
			})
			c.apply(commit, changes)
			s.apply(commit.Index, changes)
		}
		w.Store.View(func(v *store.View) {
			send(v)
			for _, n := range expectedNetworks(v, "n1") {
				if got, want := networkText(t, r.networks[n.ID]), networkText(t, n); got != want {
					t.Fatalf("step %d: the node has\n%s, want\n%s", step, got, want)
				}
			}
			if behind := s.policyAck(v, r.ack(), 0).Behind; len(behind) > 0 {
				t.Fatalf("step %d: the node has acknowledged all messages, but is behind on %v", step, behind)
			}
		})
	}
}

func TestNodesWithoutFilterShutTasksDown(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("d1", "db", "n2", 13, swarm.TaskStateRunning))
	w.Add(dispatchertest.Task("w1", "web", "n2", 14, swarm.TaskStateRunning))
	w.labelService("db", labels{label.AllowFrom: "web"})
	w.labelService("web", labels{label.Policy: "audit"})
	r, restricted := newReplica(), false
	err := w.serveNode(Config{}, "n2").session(protocol.SessionRequest{}, func(m protocol.Message) bool {
		if r.apply(t, &m); m.Tasks != nil && !restricted {
			if r.tasks["d1"] != swarm.TaskStateShutdown || r.tasks["w1"] != swarm.TaskStateRunning {
				t.Errorf("desired states %v, want only the task with enforced rules shut down", r.tasks)
			}
			w.labelSwarm(labels{label.Restricted: "192.0.2.0/24"})
			restricted = true
		}
		return r.tasks["w1"] != swarm.TaskStateShutdown
	})
	if err != nil {
		t.Fatalf("the task runs on under restricted ranges: %v", err)
	}
}

func TestAttachmentsUnderPolicy(t *testing.T) {
	w, d := newAttachTestCluster(t)
	attach := func(node string, l labels) (protocol.AttachReply, error) {
		return d.attach(t.Context(), node, protocol.AttachRequest{Name: "tool", Labels: l, Networks: []protocol.AttachTo{{Target: "att"}}})
	}
	rules := labels{label.AllowFrom: "web"}
	if _, err := attach("n1", rules); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("at level 1: %v", err)
	}
	w.enablePolicy("n1")
	if _, err := attach("n2", rules); err != attachments.ErrCannotFilter {
		t.Errorf("on a node without a filter: %v", err)
	}
	tooMany := labels{label.AllowTo: strings.Repeat("a ", 900)}
	if _, err := attach("n1", tooMany); !errdefs.IsInvalidArgument(err) {
		t.Errorf("too many rules: %v", err)
	}
	reply, err := attach("n1", labels{label.AllowFrom: "web", store.StackLabel: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	if got := w.attachments("n1")[0]; got.Name != "tool" || !maps.Equal(got.Labels, rules) {
		t.Errorf("stored as %q with labels %v", got.Name, got.Labels)
	}
	if _, err := attach("n2", nil); err != attachments.ErrCannotFilter {
		t.Errorf("on a node without a filter, beside rules for a service: %v", err)
	}

	report := func(l, want labels) protocol.AttachedReply {
		t.Helper()
		c := container(reply, "tool", true)
		c.Labels = l
		out, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{c}})
		if got := w.attachments("n1")[0].Labels; err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("labels %v, error %v, want %v", got, err, want)
		}
		return out
	}
	forget := func() { w.Change(func(tx *store.Tx) { tx.Remove(tx.Task(reply.TaskID)) }) }
	report(nil, rules)
	forget()
	report(tooMany, labels{label.AllowFrom: "none", label.AllowTo: "none"})
	forget()
	if out := report(rules, rules); len(out.Refused) > 0 {
		t.Errorf("refused: %v", out.Refused)
	}
	connect(t, d, "n1")
	d.sessionOf("n1").cannotFilter.Store(true)
	if out := report(nil, rules); len(out.Refused) != 2 {
		t.Errorf("after a downgrade: refused %v, want both networks", out.Refused)
	}
}

func TestStartWaitsForPeers(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("d1", "db", "n1", 13, swarm.TaskStateRunning))
	d := w.start(Config{DrainTimeout: 20 * time.Millisecond})
	d.liveness.Ack("n1", protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: w.Index()}})
	w.Add(dispatchertest.Task("w1", "web", "n2", 14, swarm.TaskStateAssigned))
	for _, c := range []struct{ acks, late string }{{"n2", "n1"}, {"n1", ""}} {
		d.liveness.Ack(c.acks, protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: w.Index()}})
		reply, err := d.waitDrained(t.Context(), protocol.DrainedRequest{TaskID: "w1", Starting: true})
		if err != nil || strings.Join(reply.Late, " ") != c.late {
			t.Errorf("late nodes %v, error %v, want %q", reply.Late, err, c.late)
		}
	}
}

func TestNodesWaitOnlyForTheirOwnStarts(t *testing.T) {
	w := newTestCluster(t)
	own, foreign := attachments.New("n2", store.NewID()), attachments.New("n1", store.NewID())
	w.Add(own)
	w.Add(foreign)
	n := w.serveNode(Config{DrainTimeout: time.Millisecond}, "n2")
	for _, id := range []string{own.ID, foreign.ID, store.NewID()} {
		err := n.client.Call(t.Context(), n.addr, protocol.PathDrained, protocol.DrainedRequest{TaskID: id, Starting: true}, &protocol.DrainedReply{})
		if (err == nil) != (id == own.ID) {
			t.Errorf("task %s: error %v, want success only for %s", id, err, own.ID)
		}
	}
}

// Many stacks have a service named web.
func TestNewServiceLeavesOtherStacksAlone(t *testing.T) {
	p, stale := policyTracker{rules: map[key][]ruleText{}}, map[key]bool{}
	for stack, rule := range (labels{"shop": "web", "blog": "web", "ops": "shop_web"}) {
		p.remember(key{id: stack}, labels{store.StackLabel: stack, label.AllowTo: rule})
	}
	s := dispatchertest.Service("shop_web", dispatchertest.UserNet)
	s.Spec.Labels = labels{store.StackLabel: "shop"}
	p.markMentions(s, stale)
	if want := (map[key]bool{{id: "shop"}: true, {id: "ops"}: true}); !maps.Equal(stale, want) {
		t.Errorf("got %v, want %v", stale, want)
	}
}
