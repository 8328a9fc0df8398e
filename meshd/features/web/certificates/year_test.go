package certificates

import (
	"flag"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/test/support/eventually"
)

var day = flag.Duration("certificates.day", 0, "run TestYear with days of this length, such as 500ms")

// TestYear checks on each day of a year that all nodes serve valid certificates. These last 90 days, so renewals are due about
// every 60, and each of them meets another fault.
func TestYear(t *testing.T) {
	if *day == 0 {
		t.Skip("takes minutes: make test-long STEP=renewals")
	}
	dir, names, hosts := t.TempDir(), certificatestest.NewDNS(t), []string{"a.year.example", "b.year.example"}
	nodes := []*node{newNode(dir), newNode(dir), newNode(dir)}
	var running []*Provider
	for _, n := range nodes {
		running = append(running, n.provider(t, *day))
	}
	last := running[2]
	port := serveChallenges(t, last)
	ca := certificatestest.StartWith(t, names, port, port, map[string]any{
		"profiles": map[string]any{"default": map[string]int{"validityPeriod": int(90 * day.Seconds())}},
	})
	set := func() {
		for _, p := range running {
			p.Set(wanting(ca.ACME, port, hosts...))
		}
	}
	replicate := func() { // the test's storage sends no notifications
		for _, p := range running {
			p.wakeAll()
		}
	}
	close(nodes[0].orderLock)
	set()
	eventually.True(t, "the first certificates", func() bool {
		replicate()
		return len(running[0].Ordered())+len(running[1].Ordered())+len(last.Ordered()) == 3*len(hosts)
	})
	events := map[int]func(){
		30:  func() { ca.Email = "new@shop.example"; set() },
		110: func() { running[0].Stop(); running = running[1:] },
		125: func() { close(nodes[1].orderLock) },
	}
	roots, serials, start, failing, reported := ca.Roots(t), map[string]bool{}, time.Now(), 0, false
	for today := range 365 {
		time.Sleep(time.Until(start.Add(time.Duration(today) * *day)))
		if event := events[today]; event != nil {
			event()
		}
		// The authority fails all challenges in the first days of the third renewal, and hangs during those of the fourth.
		early := time.Since(lastPart(served(t, last, hosts[0]), 3)).Abs() < 8**day
		names.Hide(early && today > 160 && today < 220)
		ca.Freeze(early && today >= 230 && today < 290)
		if early && today >= 230 && today < 290 {
			failing++
		}
		replicate()
		for _, host := range hosts {
			for _, p := range running {
				if err := verify(t, p, host, roots); err != nil {
					t.Fatalf("day %d: %s: %v; %s", today, host, err, problemOf(p, host))
				}
			}
			if serial := served(t, last, host).Leaf.SerialNumber.String(); !serials[serial] {
				serials[serial] = true
				t.Logf("day %d: new certificate for %s", today, host)
			}
			reported = reported || problemOf(last, host) != ""
		}
	}
	if each := len(serials) / len(hosts); each < 5 || each > 7 || !reported || failing == 0 {
		t.Errorf("%d certificates for each host, want 5 to 7; failures reported: %v; days without the authority: %d", each, reported, failing)
	}
}
