package lookups

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/overlay/policy"
)

func TestWhichNamesResolve(t *testing.T) {
	n := newNode(t)
	n.wantAllowed(true, "other.test")
	n.allow("a.test:443, *.b.test, 0.0.0.0/0")
	n.must(n.resolve("a.test", "192.0.2.1"))
	n.wantAllowed(true, "a.test", "x.b.test", "x.y.b.test")
	n.wantAllowed(false, "x.a.test", "b.test", "xb.test", "")
	for _, label := range []string{"outside:443", "any"} {
		n.allow(label)
		n.wantAllowed(true, "other.test")
	}
	n.audit = true
	n.allow("none")
	n.wantAllowed(true, "other.test")
}

func TestGrantsFollowTheRules(t *testing.T) {
	n := newNode(t)
	n.must(n.resolve("a.test", "192.0.2.1"))
	n.must(n.resolve("b.test", "192.0.2.2"))
	n.wantOpen("")
	n.allow("a.test:443, a.test:80")
	n.wantOpen("192.0.2.1:443 192.0.2.1:80")
	n.allow("b.test:22, hosts.test:25")
	n.must(n.resolve("b.test", "192.0.2.2", "192.0.2.3"))
	n.assign(Task{ID: "task", Hosts: map[string][]netip.Addr{"hosts.test": {netip.MustParseAddr("192.0.2.4")}}})
	n.wantOpen("192.0.2.2:22 192.0.2.3:22 192.0.2.4:25")
}

func TestNameOfANode(t *testing.T) {
	n := newNode(t)
	s := n.stateOf("task", "a.test, a.test:5432")
	s.Nodes, s.VisitorPorts = []netip.Addr{netip.MustParseAddr("192.0.2.1")}, []policy.Ports{{Protocol: policy.TCP, First: 443, Last: 443}}
	n.must(n.wrapped.Set(s, nil))
	n.must(n.resolve("a.test", "192.0.2.1", "192.0.2.2"))
	n.wantOpen("192.0.2.1:443 192.0.2.1:5432 192.0.2.2:0 192.0.2.2:5432")
	to := s.Destination(s.Nodes[0])
	to.Names = []string{"a.test"}
	for port, want := range map[uint16]policy.Verdict{443: policy.Allowed, 5432: policy.Allowed, 22: policy.Refused} {
		if got := policy.Decide(policy.End{Workload: s.Workloads[0]}, to, policy.TCP, port, nil).Verdict(); got != want {
			t.Errorf("port %d: verdict %v, want %v", port, got, want)
		}
	}
}

func TestClientChasesAliases(t *testing.T) {
	n := newNode(t)
	n.allow("a.test:443")
	n.wantAllowed(false, "b.test")
	n.must(n.resolve("a.test", "b.test"))
	n.must(n.resolve("b.test", "c.test"))
	n.wantAllowed(true, "b.test", "c.test")
	n.must(n.resolve("c.test", "192.0.2.1"))
	n.wantOpen("192.0.2.1:443")
	if got := n.Names(n.state.Workloads[0], netip.MustParseAddr("192.0.2.1")); fmt.Sprint(got) != "[a.test b.test c.test]" {
		t.Errorf("names: %v, want the whole chain in its order", got)
	}
	if got := n.Addrs(client, "a.test"); fmt.Sprint(got) != "[192.0.2.1]" {
		t.Errorf("addresses: %v, want that of the alias", got)
	}
	n.allow("none")
	n.wantAllowed(false, "b.test", "c.test")
}

func TestNewTaskInheritsNothing(t *testing.T) {
	n := newNode(t)
	n.allow("a.test:443")
	n.must(n.resolve("a.test", "b.test", "192.0.2.1"))
	n.must(n.SetTasks(nil))
	n.allow("a.test:443") // its container still runs
	n.wantOpen("192.0.2.1:443")
	n.wantAllowed(false, "other.test")
	n.assign(Task{ID: "next"})
	n.wantAllowed(false, "other.test") // the old container has the address until the state says otherwise
	n.must(n.wrapped.Set(n.stateOf("next", "a.test:443"), nil))
	n.wantOpen("")
	n.wantAllowed(false, "b.test")
	n.must(n.SetTasks(nil))
	n.must(n.wrapped.Set(policy.State{}, nil))
	if files, _ := os.ReadDir(n.cfg.Dir); len(files)+len(n.tasks)+len(n.clients) > 0 {
		t.Errorf("left behind: %v, %v, %v", files, n.tasks, n.clients)
	}
}

func TestNoAnswerWithoutAGrant(t *testing.T) {
	n := newNode(t)
	n.allow("a.test:443")
	n.fake.err = errors.New("full")
	if n.resolve("a.test", "192.0.2.1") == nil || n.wrapped.Set(n.state, nil) == nil || n.resolve("a.test", "192.0.2.1") == nil {
		t.Error("success with a failing filter")
	}
	n.fake.err = nil
	n.must(n.resolve("a.test", "192.0.2.1"))
	n.wantOpen("192.0.2.1:443")
}

func TestNoGrantOutlivesItsRule(t *testing.T) {
	n := newNode(t)
	for i := range 100 {
		n.allow("a.test:443")
		var lookup sync.WaitGroup
		lookup.Go(func() { n.resolve("a.test", fmt.Sprint("192.0.2.", i)) })
		n.allow("none")
		lookup.Wait()
		n.wantOpen("")
	}
}

func TestExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			n.allow("a.test:443")
			n.wantOpen(want)
		}
		after(0, "")
		n.must(n.resolve("a.test", "192.0.2.1", "192.0.2.2"))
		n.must(n.resolve("a.test", "192.0.2.3"))
		n.fake.connect("192.0.2.2")
		after(time.Hour, "192.0.2.1:443 192.0.2.2:443 192.0.2.3:443")
		after(1000*time.Hour, "192.0.2.2:443 192.0.2.3:443")
		n.fake.connections = nil
		after(time.Minute, "192.0.2.3:443")
	})
}

func TestLookupsAreBounded(t *testing.T) {
	for _, label := range []string{"*.a.test:443", "outside"} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t)
			n.allow(label)
			n.must(n.resolve("rare.a.test", "192.0.2.1"))
			n.must(n.resolve("busy.a.test", "192.0.2.2"))
			n.fake.connect("192.0.2.2")
			for i := range 12 {
				var addrs []string
				for j := range 400 {
					addrs = append(addrs, fmt.Sprintf("2001:db8::%x:%x", i+1, j+1))
				}
				time.Sleep(trimPeriod)
				n.must(n.resolve("busy.a.test", addrs...))
				if size := max(len(n.fake.grants), len(n.tasks["task"].Entries)); size > maxEntries {
					t.Fatalf("%s: %d entries", label, size)
				}
			}
			n.allow("*.a.test:443")
			for to, want := range map[string]bool{"192.0.2.1": true, "192.0.2.2": label != "outside", "2001:db8::c:1": true, "2001:db8::1:1": false} {
				if got := slices.Contains(n.fake.open(), to+":443"); got != want {
					t.Errorf("%s: %s granted: %v, want %v", label, to, got, want)
				}
			}
		})
	}
}

func TestRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.must(n.resolve("a.test", "192.0.2.1"))
		n.must(n.Save())
		n = openNode(t, n.cfg.Dir)
		n.allow("a.test:443")
		n.must(n.resolve("a.test", "192.0.2.2"))

		n = openNode(t, n.cfg.Dir) // after a crash
		n.wantAllowed(false, "b.test")
		done := make(chan error, 1)
		go func() { done <- n.resolve("a.test", "192.0.2.3") }()
		if synctest.Wait(); len(done) > 0 {
			t.Error("a lookup ended before the filter had a state")
		}
		n.allow("a.test:443")
		n.must(<-done)
		n.wantOpen("192.0.2.1:443 192.0.2.2:443 192.0.2.3:443")

		n.must(os.Truncate(n.path(n.tasks["task"]), 9))
		if _, complete := Open(n.cfg); complete {
			t.Error("a damaged file went unnoticed")
		}
	})
}

func TestLookupsWorkWithoutADisk(t *testing.T) {
	n := newNode(t)
	obstacle := filepath.Join(n.cfg.Dir, "task.json.new")
	n.must(os.MkdirAll(obstacle+"/full", 0o700))
	n.allow("a.test:443")
	n.must(n.resolve("a.test", "192.0.2.1"))
	if n.Save() == nil {
		t.Error("Save reports success")
	}
	n.must(os.RemoveAll(obstacle))
	n.allow("a.test:443")
	n = openNode(t, n.cfg.Dir)
	n.allow("a.test:443")
	n.wantOpen("192.0.2.1:443")
}

func TestReports(t *testing.T) {
	n := newNode(t)
	var got []string
	n.OnLookup(func(_ *policy.Workload, name string, refused bool) { got = append(got, fmt.Sprint(name, " ", refused)) })
	n.allow("a.test, db.two.test")
	for name := range strings.FieldsSeq("a.test.one.test db db.one.test web.one.test b.test b.test.one.test b.test.two.test wiki.one.test 1.2.0.192.in-addr.arpa") {
		n.Refused(client, name)
	}
	n.must(n.resolve("a.test", "192.0.2.1"))
	n.audit = true
	n.allow("none")
	n.must(n.resolve("c.test", "alias.test"))
	n.must(n.resolve("alias.test", "192.0.2.2"))
	if want := []string{"b.test true", "wiki.one.test true", "*.in-addr.arpa true", "c.test false"}; !slices.Equal(got, want) {
		t.Errorf("reports: %q, want %q", got, want)
	}
}

func TestConfinement(t *testing.T) {
	n := newNode(t)
	var got []bool
	err := errors.New("no nftables")
	n.OnConfine(func(task string) error {
		got = append(got, n.Confined(task))
		return err
	})
	if n.wrapped.Set(n.stateOf("task", "none"), nil) == nil {
		t.Error("Set succeeds while the engine's resolver is open")
	}
	err = nil
	n.allow("none")
	n.allow("a.test")
	n.assign(Task{ID: "task", AsksEngine: true})
	if want := []bool{true, true, false}; !slices.Equal(got, want) {
		t.Errorf("changes: %v, want %v", got, want)
	}
}

func TestRepeatedAnswerCausesNoWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		const rules = "a.test:1, a.test:3, a.test:5, a.test:7"
		saves := func(addrs ...string) bool {
			n.must(n.resolve("a.test", addrs...))
			n.allow(rules)
			return os.Remove(n.path(n.tasks["task"])) == nil
		}
		saves("192.0.2.1", "192.0.2.2")
		before := n.fake.grants
		if saves("192.0.2.2", "192.0.2.1") || !slices.Equal(before, n.fake.grants) {
			t.Error("the file or the order of grants has changed")
		}
		if !saves("192.0.2.1") || !saves("192.0.2.1", "192.0.2.2") {
			t.Error("another answer was not saved")
		}
		if time.Sleep(2 * refreshPeriod); !saves("192.0.2.1", "192.0.2.2") {
			t.Error("the later expiry was not saved")
		}
	})
}

// BenchmarkLookupWithoutPolicy measures what remembering adds to a forwarded query.
func BenchmarkLookupWithoutPolicy(b *testing.B) {
	for _, count := range []int{16, maxEntries} {
		b.Run(fmt.Sprint(count, " names"), func(b *testing.B) {
			table, _ := Open(Config{Dir: b.TempDir()})
			table.SetTasks([]Task{{ID: "task", Clients: []netip.Addr{client}}})
			for i := 0; b.Loop(); i++ {
				table.Resolved(b.Context(), client, fmt.Sprint(i%count, ".test"), 1, []netip.Addr{client}, nil, time.Minute)
			}
		})
	}
}

func TestLossOfNeededAddressesIsCounted(t *testing.T) {
	for label, want := range map[string]bool{"*.a.test:443": true, "outside": false} {
		n := newNode(t)
		n.cfg.Limits = new(overlimit.Counter)
		n.allow(label)
		for i := range 6 {
			var addrs []string
			for j := range 400 {
				addrs = append(addrs, fmt.Sprintf("2001:db8::%x:%x", i+1, j+1))
			}
			n.must(n.resolve(fmt.Sprintf("host%d.a.test", i), addrs...))
		}
		if got := n.cfg.Limits.Read(); (len(got) == 1 && got[0].Problem && got[0].Client.IsValid()) != want {
			t.Errorf("%s: got %+v, want a problem with the client: %t", label, got, want)
		}
	}
}

func TestAddressesBeyondTheLimitOfOneAnswerAreCounted(t *testing.T) {
	n := newNode(t)
	n.cfg.Limits = new(overlimit.Counter)
	n.allow("*.a.test:443")
	var addrs []string
	for i := range maxEntries/2 + 3 {
		addrs = append(addrs, fmt.Sprintf("2001:db8::%x", i+1))
	}
	n.must(n.resolve("host.a.test", addrs...))
	if got := n.cfg.Limits.Read(); len(got) != 1 || got[0].Total != 3 {
		t.Errorf("got %+v, want three addresses", got)
	}
}
