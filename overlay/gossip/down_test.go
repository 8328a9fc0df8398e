package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/overlay/wellknown"
)

// members returns nodes with the given names. Managers consider those in capitals down.
func members(names string) []Member {
	var out []Member
	for i, name := range strings.Fields(names) {
		out = append(out, Member{
			ID:      strings.ToLower(name),
			Addr:    netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), wellknown.GossipPort),
			GivenUp: name != strings.ToLower(name),
		})
	}
	return out
}

func set(names string) map[string]bool {
	out := map[string]bool{}
	for name := range strings.FieldsSeq(names) {
		out[name] = true
	}
	return out
}

func TestDownNodes(t *testing.T) {
	for _, tc := range []struct {
		name, members, silent, living, left, last, want string
	}{
		{name: "all well", members: "me a b"},
		{name: "one of two", members: "me a b", silent: "a", want: "a"},
		{name: "half", members: "me a b c d", silent: "a b", want: "a b"},
		{name: "daemon stopped, machine alive", members: "me a b", living: "a"},
		{name: "more than half: no more nodes are down", members: "me a b c", silent: "a b"},
		{name: "more than half: earlier ones stay down", members: "me a b c", silent: "a b", last: "a", want: "a"},
		{name: "more than half: returned ones are up", members: "me a b c d", silent: "b c d", last: "a b", want: "b"},
		{name: "the only other one", members: "me a", silent: "a"},
		{name: "nodes known as down do not count", members: "me a b C D", silent: "a c d", want: "a c d"},
		{name: "nodes known as down are no majority", members: "me a C", silent: "a c"},
		{name: "never this node", members: "me a b", silent: "me"},
		{name: "no longer listed", members: "me a b", silent: "x", last: "x"},
		{name: "one shut down", members: "me a b", left: "a", want: "a"},
		{name: "the only other one shut down", members: "me a", left: "a", want: "a"},
		{name: "nodes that shut down do not count", members: "me a b c d", silent: "a c d", left: "c d", want: "a c d"},
		{name: "nodes that shut down are no majority", members: "me a b c d", silent: "a", left: "b c", want: "a b c"},
		{name: "the others are back", members: "me a b c", silent: "a", last: "", want: "a"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			suspects := map[string]suspect{}
			for name := range set(tc.silent) {
				suspects[name] = suspect{silent: true}
			}
			for name := range set(tc.living) {
				suspects[name] = suspect{}
			}
			if got := downNodes("me", members(tc.members), suspects, set(tc.left), set(tc.last)); !maps.Equal(got, set(tc.want)) {
				t.Errorf("down are %v, want %q", got, tc.want)
			}
		})
	}
}

func TestMissing(t *testing.T) {
	list := append(members("me a B c"), Member{ID: "nowhere"})
	var got []string
	for _, m := range missing("me", list, set("c")) {
		got = append(got, m.ID)
	}
	if !slices.Equal(got, []string{"a"}) {
		t.Errorf("missing %v, want a: not this node, and no node that is down, alive or without an address", got)
	}
}

func TestOnlyReachedNodesCanBeDown(t *testing.T) {
	s := &view{reached: map[string]bool{}, suspects: map[string]suspect{}, leavers: map[string]leaver{}}
	s.observe("me", members("me a b c"), set("me a b"), nil)
	s.record(result{id: "a", silent: false}, time.Time{})
	s.record(result{id: "b", silent: true}, time.Time{})
	s.observe("me", members("me a b c"), set("me a b"), nil)
	if b, ok := s.suspects["b"]; len(s.suspects) != 1 || !ok || b.silent {
		t.Fatalf("a answers, b never did, and c never joined: %v", s.suspects)
	}
	s.observe("me", members("me a b c"), set("me"), nil)
	for _, name := range []string{"a", "b"} {
		s.record(result{id: name, silent: true}, time.Time{})
	}
	if !s.suspects["a"].silent || s.suspects["b"].silent {
		t.Fatalf("both are silent now, which matters for a only: %v", s.suspects)
	}
	s.observe("me", members("me a b c"), set("me a"), nil)
	if a := s.suspects["a"]; !a.silent || !a.due.IsZero() {
		t.Fatalf("a is back, but was not checked yet: %+v", a)
	}
	for range blockedChecks {
		s.record(result{id: "a", silent: true, udpReplied: true}, time.Time{})
		if s.suspects["a"].silent {
			t.Fatalf("a's daemon answers, but it is silent: %+v", s.suspects["a"])
		}
	}
	if s.reached["a"] {
		t.Fatalf("only a's daemon answers, so its port is blocked: %v", s.suspects)
	}
	s.observe("me", members("me"), set("me"), nil)
	if len(s.suspects) != 0 || s.reached["a"] {
		t.Errorf("removed nodes are still known: %v", s.suspects)
	}
}

// An unresponsive node is down at once. If memberlist still considers it alive after blockedAfter, its port is treated as blocked
// and the node returns to service.
func TestSilentNodeThatTakesPart(t *testing.T) {
	now := time.Now()
	s := &view{reached: set("a"), suspects: map[string]suspect{}, leavers: map[string]leaver{}}
	look := func() { s.observe("me", members("me a"), set("me a"), nil) }
	look()
	s.checkUnanswered(set("a b"))
	look()
	if len(s.suspects) != 1 || !s.suspects["a"].unanswered {
		t.Fatalf("suspects are %v, want a, and not b, which never answered", s.suspects)
	}
	for _, after := range []time.Duration{0, blockedAfter} {
		s.record(result{id: "a", silent: true}, now.Add(after))
		look()
		if a := s.suspects["a"]; !a.silent || s.answering()["a"] {
			t.Fatalf("after %v: %+v", after, a)
		}
	}
	s.record(result{id: "a", silent: true}, now.Add(blockedAfter+1))
	if s.suspects["a"].silent || s.reached["a"] {
		t.Errorf("others reach it for a minute, but it is still down: %+v", s.suspects["a"])
	}
}

func TestRecord(t *testing.T) {
	now := time.Now()
	s := &view{reached: set("a"), suspects: map[string]suspect{"a": {checking: true}}}
	s.record(result{id: "a", silent: true}, now)
	if l := s.suspects["a"]; !l.silent || l.checking || l.due != now.Add(recheckSilent) {
		t.Errorf("after silence: %+v", l)
	}
	s.record(result{id: "a", silent: false}, now)
	if l := s.suspects["a"]; l.silent || l.due != now.Add(recheckResponsive) {
		t.Errorf("after an answer: %+v", l)
	}
	s.record(result{id: "b", silent: true}, now)
	if len(s.suspects) != 1 {
		t.Errorf("a result created a suspect: %v", s.suspects)
	}
}

// A busy machine may miss the first check. Checks are retried soon, because its failure cannot be detected until one has succeeded.
func TestFirstChecksAreRepeatedSoon(t *testing.T) {
	now := time.Now()
	s := view{suspects: map[string]suspect{"a": {alive: true}}, reached: map[string]bool{}, leavers: map[string]leaver{}}
	var pauses []time.Duration
	for range 8 {
		s.record(result{id: "a", silent: true}, now)
		pauses = append(pauses, s.suspects["a"].due.Sub(now))
	}
	if pauses[0] != recheckResponsive || pauses[1] <= pauses[0] || pauses[7] != recheckClosed {
		t.Errorf("pauses between checks: %v", pauses)
	}
}

// In real time, a delayed check may call Reach twice or not at all.
func TestChecksAreLimited(t *testing.T) { synctest.Test(t, testChecksAreLimited) }

func testChecksAreLimited(t *testing.T) {
	var asked atomic.Int64
	g := New(Config{NodeID: "me", Reach: func(context.Context, netip.AddrPort) bool {
		asked.Add(1)
		return true
	}})
	start, all := time.Now(), members(strings.Repeat("x ", 100))
	for i := range all {
		all[i].ID = fmt.Sprint(i)
	}
	for range 2 * checksBurst / len(all) {
		s := &view{reached: map[string]bool{}, suspects: map[string]suspect{}}
		for _, m := range all {
			s.reached[m.ID], s.suspects[m.ID] = true, suspect{}
		}
		var checks errgroup.Group
		g.results = make(chan result, len(all))
		g.startChecks(t.Context(), s, all, &checks)
		if err := checks.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	if n, most := asked.Load(), checksBurst+int64(time.Since(start).Seconds()*checksPerSecond)+1; n < checksBurst || n > most {
		t.Errorf("%d checks, at most %d expected", n, most)
	}
}

func TestMissingWarning(t *testing.T) {
	var w missingWarning
	start := time.Now()
	for _, step := range []struct {
		after   time.Duration
		missing int
		want    bool
	}{
		{0, 2, false},
		{warnAfter - 1, 1, false},
		{warnAfter, 1, true},
		{2 * warnAfter, 1, false},
		{2 * warnAfter, 0, false}, // none missing
		{2 * warnAfter, 1, false},
		{3*warnAfter - 1, 1, false},
		{3 * warnAfter, 1, true},
	} {
		if got := w.due(step.missing, start.Add(step.after)); got != step.want {
			t.Errorf("%d missing after %v: %v", step.missing, step.after, got)
		}
	}
}

func TestRemovedNodeIsNotLoggedAsBack(t *testing.T) {
	var log strings.Builder
	g := New(Config{NodeID: "a", Logger: slog.New(slog.NewTextHandler(&log, nil))})
	g.SetSeeds(members("a b c"))
	g.publish(set("b c"), nil, nil)
	g.SetSeeds(members("a b"))
	g.publish(nil, nil, nil)
	if got := log.String(); strings.Count(got, "back in service") != 1 || !strings.Contains(got, `back in service" node=b`) {
		t.Errorf("only b is back, but the log is:\n%s", got)
	}
}
