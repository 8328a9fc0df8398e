package enforce

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/overlay/policy"
)

func web() *policy.Workload { return remote("web", "w1", "10.0.0.3") }

func TestFirstRuleEndsOnlyForbiddenConnections(t *testing.T) {
	r := newRig(t)
	r.accept("0.0.0.0:50051", "0.0.0.0:0")
	allowed := []policy.Connection{
		r.accept("10.0.0.2:50051", "10.0.0.3:40000"), r.accept("10.0.0.2:80", "10.0.0.3:40000"), // the second has no listener any more
		r.dial("10.255.0.2:40000", "192.0.2.1:443"), r.dial("10.255.0.2:40000", "10.255.0.1:53"),
	}
	forbidden := []policy.Connection{r.dial("10.0.0.2:40001", "10.0.0.3:80"), r.accept("10.255.0.2:50051", "192.0.2.1:443")}
	own := r.dial("10.0.0.2:40002", "10.0.0.2:50051")
	late := []string{"10.0.0.3:40001", "10.0.0.3:40002"}
	r.beforeSet = func(s policy.State) {
		allowed, late = append(allowed, r.accept("10.0.0.2:50051", late[0])), late[1:]
		for _, c := range allowed {
			if !r.tracked[c] && r.e.judge(policy.NewIndex(s), reverse(c)).Decision.Verdict() == policy.Refused {
				t.Errorf("the responses of %v are refused for a moment", c)
			}
		}
	}
	r.set(r.local("db", "web", "192.0.2.1:443"), web())
	r.want(true, allowed...)
	r.want(false, forbidden...)
	if !slices.Contains(r.sockets, socketOf(own)) {
		t.Error("a connection within the container was ended")
	}
	if len(r.seen) != 2 || !r.seen[0].Refused {
		t.Errorf("recorded %+v, want two refusals", r.seen)
	}
}

func TestRestrictedRangeKeepsItsVisitors(t *testing.T) {
	r := newRig(t)
	in, out := r.accept("10.255.0.2:80", "192.0.2.1:40000"), r.dial("10.255.0.2:40000", "192.0.2.1:80")
	s := stateOf(r.local("db", "", ""))
	s.Restricted = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	r.e.Set(s)
	r.e.Settle()
	r.want(true, in)
	r.want(false, out)
}

func TestChangeIsNotInForceUntilConnectionsHaveEnded(t *testing.T) {
	r := newRig(t)
	r.set(r.local("db", "web", ""), web())
	kept, ended := r.accept("10.0.0.2:80", "10.0.0.3:40000"), r.accept("10.0.0.2:81", "10.0.0.3:40000")
	for _, failure := range []*error{&r.setErr, &r.endErr} {
		*failure = errors.New("no memory")
		r.e.Set(stateOf(r.local("db", "web:80", ""), web()))
		if !errors.Is(r.e.Settle(), *failure) || !errors.Is(r.e.Err(), *failure) {
			t.Errorf("got %v, want the filter's error", r.e.Err())
		}
		*failure = nil
	}
	r.set(r.local("db", "web:80", ""), web())
	r.want(true, kept)
	r.want(false, ended)
}

func TestForgottenLookupEndsNoConnection(t *testing.T) {
	r := newRig(t)
	r.set(r.local("db", "", "a.example.com:443"))
	c := r.dial("10.255.0.2:40000", "192.0.2.1:443")
	r.set(r.local("db", "none", "a.example.com:443"))
	r.want(true, c)
	r.set(r.local("db", "none", "b.example.com:443"))
	r.want(false, c)
}

func TestAddressLosesItsConnectionsWithItsTask(t *testing.T) {
	r := newRig(t)
	db := r.local("db", "web", "")
	r.set(db, web())
	c, dumps := r.accept("10.0.0.2:80", "10.0.0.3:40000"), r.dumps
	r.set(db)
	r.set(db, web())
	r.set(db, remote("web", "w2", "10.0.0.4"))
	if r.dumps != dumps {
		t.Error("tasks that came and went caused a review")
	}
	r.e.repair(true)
	r.want(true, c)
	if r.set(db, remote("web", "w3", "10.0.0.3")); r.tracked[c] {
		t.Error("the new task has inherited a connection")
	}
}

func TestContainerKeepsItsRulesUntilItIsGone(t *testing.T) {
	r := newRig(t)
	r.set(r.local("db", "web", "none"), web())
	r.attach("db")
	r.set(&policy.Workload{ID: "web", Addresses: web().Addresses}) // both services were removed
	r.wantOwner("10.0.0.3", "web")
	r.restart()
	r.e.Restore(r.saved)
	r.set(remote("new", "n1", "10.0.0.2"))
	r.wantOwner("10.0.0.2", "db")
	r.e.Set(policy.State{}) // the node leaves
	r.wantOwner("10.0.0.2", "db")
	if r.e.Detach("db"); r.e.Active() || !r.state.Equal(policy.State{}) || Needed(r.saved) {
		t.Errorf("%+v is left, and %+v is saved", r.state, r.saved)
	}
}

func TestSuccessorGetsAnAddressWithItsInterface(t *testing.T) {
	r := newRig(t)
	r.set(r.local("old", "", "any"))
	r.attach("old")
	r.set(r.local("new", "", "none"))
	r.wantOwner("10.0.0.2", "old")
	r.setErr = errors.New("no memory")
	for range 3 {
		if r.attach("new") == nil {
			t.Fatal("the new container has attached with the rights of the old one")
		}
	}
	r.setErr = nil
	if err := r.attach("new"); err != nil {
		t.Fatal(err)
	}
	r.wantOwner("10.0.0.2", "new")
}

func TestNoContainerAttachesWithoutItsRules(t *testing.T) {
	for name, fault := range map[string]func(*rig){
		"task removed": func(r *rig) { r.set() },
		"rules lost":   func(r *rig) { r.restart() },
		"filter fails": func(r *rig) { r.restart(); r.setErr = errors.New("no memory"); r.e.Restore(r.saved) },
		"older kernel": func(r *rig) { r.restart(); r.unsupported = errors.ErrUnsupported; r.e.Restore(r.saved) },
	} {
		r := newRig(t)
		r.set(r.local("db", "", "none"))
		if fault(r); r.attach("db") == nil || len(r.attachments) > 0 {
			t.Errorf("%s: the container has attached", name)
		}
		r.setErr = nil
		r.set(r.local("db", "", ""))
		if err := r.attach("db"); err != nil {
			t.Errorf("%s, then no policy: %v", name, err)
		}
	}
}

func TestRestoreIntoAnotherFilterOpensNothing(t *testing.T) {
	r := newRig(t)
	in, out := r.accept("10.0.0.2:80", "10.0.0.3:40000"), r.dial("10.0.0.2:40000", "10.0.0.3:80")
	saved := stateOf(r.local("db", "web", "none"), web())
	r.beforeSet = func(s policy.State) {
		if !s.Equal(saved) || !r.tracked[in] || r.tracked[out] {
			t.Errorf("the filter gets %+v, and tracks %v", s.Workloads[0], r.tracked)
		}
	}
	r.restart()
	r.e.Restore(saved)
	r.wantOwner("10.0.0.2", "db")
}

func TestSocketWithoutHandshakeIsNoWayOut(t *testing.T) {
	r := newRig(t)
	r.dial("10.255.0.2:80", "192.0.2.1:40000")
	r.dial("10.255.0.2:81", "192.0.2.1:40000")
	r.sockets[0].Connecting, r.sockets[1].Protocol = true, uint8(policy.UDP)
	r.restart()
	if r.e.Restore(stateOf(r.local("db", "", "none"))); len(r.tracked) > 0 {
		t.Errorf("the filter tracks %v", r.tracked)
	}
}

func TestRefusedSocketsAreNotAdoptedLater(t *testing.T) {
	for name, event := range map[string]func(*rig, *policy.Workload){
		"first rule of another service": func(r *rig, db *policy.Workload) {
			other := web()
			other.Policy.From.Closed = true
			r.set(db, other)
		},
		"restart": func(r *rig, _ *policy.Workload) { r.restart(); r.inherited = true; r.e.Restore(r.saved) },
	} {
		r := newRig(t)
		db := r.local("db", "", "a.example.com")
		r.set(db, web())
		r.dial("10.255.0.2:40000", "192.0.2.1:443")
		r.dial("10.255.0.2:80", "192.0.2.1:40000") // it looks like a visitor's
		r.sockets[0].Protocol = uint8(policy.UDP)
		clear(r.tracked)
		if event(r, db); len(r.tracked) > 0 {
			t.Errorf("%s: the filter tracks %v", name, r.tracked)
		}
	}
}

func TestVirtualIPsThatContainersTranslate(t *testing.T) {
	r := newRig(t)
	r.e.cfg.BalancedInside = true
	w := web()
	w.Addresses = append(w.Addresses, policy.Address{VNI: user, Addr: netip.MustParseAddr("10.0.0.9")})
	c := r.dial("10.0.0.2:40000", "10.0.0.9:80")
	r.set(r.local("db", "", "web"), w)
	delete(r.tracked, c) // it has no packets, and expires
	if len(r.tracked) != 1 {
		t.Errorf("tracked: %v, want the connection to the task", r.tracked)
	}
	r.set(r.local("db", "", "none"), w)
	r.want(false, c)
}

func TestAuditRecordsTheEndsOfTheTime(t *testing.T) {
	r := newRig(t)
	c := r.accept("10.0.0.2:80", "10.0.0.3:40000")
	db := r.local("db", "none", "none")
	db.Policy.Audit = true
	r.set(db, web())
	r.want(true, c)
	r.events = []policy.Event{{Connection: withoutSourcePort(c), Count: 1}}
	r.set(db, remote("other", "o1", "10.0.0.3"))
	if len(r.seen) != 2 {
		t.Fatalf("recorded %+v, want the open connection and the event", r.seen)
	}
	for i, s := range r.seen {
		if s.From.Workload.Name != "web" || s.Count != uint64(i) || s.Decision.Verdict() != policy.Audited {
			t.Errorf("recorded %+v, want %d audited from web", s, i)
		}
	}
}

func TestRunRepairsOnlyWhileThereIsAPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		watchers := make(chan func(), 1)
		r.e.cfg.Watch = func(ctx context.Context, changed func()) error { watchers <- changed; <-ctx.Done(); return nil }
		defer r.e.Start(t.Context())()
		sets := func() int {
			synctest.Wait()
			r.e.mu.Lock()
			defer r.e.mu.Unlock()
			return r.sets
		}
		wantSets := func(when string, want int, during func()) {
			before := sets()
			if during(); sets()-before != want {
				t.Errorf("%s: the filter was set %d times, want %d", when, sets()-before, want)
			}
		}
		r.set(r.local("db", "none", ""))
		wantSets("after a change by another program", 1, <-watchers)
		wantSets("in a minute", 6, func() { time.Sleep(time.Minute) })
		r.set(r.local("db", "", ""))
		wantSets("without a policy", 0, func() { r.set(web()); time.Sleep(time.Hour) })
	})
}
