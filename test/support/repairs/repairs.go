// Package repairs fails a test in whose lab meshd has repaired the data plane without a cause. Such a repair means that two parts of meshd
// undo each other's work. Traffic mostly survives that, so no other check notices it.
package repairs

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/version"
)

// messages are those with which the overlay and the load balancer log a repair.
var messages = []string{
	"repaired the overlay after another program changed it",
	"restored a container interface that another program deleted",
	"load balancer was changed by another program, repaired",
}

// delay is how long after a change its repair may come. meshd checks the kernel every ten seconds.
const delay = 30 * time.Second

// period is a time in which repairs are expected. until is zero while it lasts.
type period struct{ from, until time.Time }

func (p *period) has(at time.Time) bool {
	return !at.Before(p.from) && (p.until.IsZero() || at.Before(p.until))
}

var (
	mu sync.Mutex
	// expected has the periods of each lab, by its name.
	expected = map[string][]*period{}
)

// Provoke allows repairs in a lab from now until shortly after the end of t, which may be a subtest. Call it before a test changes
// meshd's rules, routes, interfaces or programs, or the chains of the host's firewall in which meshd has rules.
func Provoke(t testing.TB, lab string) {
	p := &period{from: time.Now().Truncate(time.Second)} // the log has rounded times
	mu.Lock()
	defer mu.Unlock()
	expected[lab] = append(expected[lab], p)
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		p.until = time.Now().Add(delay)
	})
}

// Check fails the test if a node of the lab has logged a repair that Provoke has not allowed. Call it before the lab is removed.
func Check(t testing.TB, lab string) {
	t.Helper()
	logs, _ := filepath.Glob(filepath.Join("/run/meshd", lab, "*", "meshd.log")) // the pattern is valid
	for _, path := range logs {
		log, err := os.ReadFile(path)
		if err != nil {
			t.Error(err)
		}
		if lines := unprovoked(lab, string(log)); len(lines) > 0 {
			t.Errorf("%s has %d repairs, want none. If the test causes them, call repairs.Provoke. The first:\n%s", path, len(lines), lines[0])
		}
	}
}

// IsRepair reports whether a line of meshd's log is about a repair.
func IsRepair(line string) bool {
	return slices.ContainsFunc(messages, func(m string) bool { return strings.Contains(line, m) })
}

func unprovoked(lab, log string) (lines []string) {
	mu.Lock()
	defer mu.Unlock()
	release, _, _ := strings.Cut(version.Read().Version, "~")
	earlier := false // upgrade tests also run earlier releases, with the faults that those have
	for line := range strings.Lines(log) {
		if _, started, found := strings.Cut(line, `msg="meshd started" version=`); found {
			earlier = !strings.HasPrefix(started, release)
		}
		if earlier || !IsRepair(line) {
			continue
		}
		stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		at, _ := time.Parse(time.RFC3339Nano, stamp) // the zero time is in no period
		if !slices.ContainsFunc(expected[lab], func(p *period) bool { return p.has(at) }) {
			lines = append(lines, line)
		}
	}
	return lines
}
