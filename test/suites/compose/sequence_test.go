package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// sequence takes a project through the same steps on two sides, and compares them.
type sequence struct {
	*project
	dice
	seed              int
	reference, tested side

	steps    int
	history  []string        // the steps and their differences
	reported map[string]bool // facts that have differed, and are no longer compared
	removed  bool            // by "down"
	failed   bool
	diverged bool // the sides are in different states, so further steps are skipped
}

// newSequence generates a project. The site's last node runs Compose, and the others are the cluster.
func newSequence(s *site, seed int) *sequence {
	d, last := dice{rand.New(rand.NewPCG(uint64(seed), 0))}, len(s.nodes)-1
	p, mode := newProject(d, seed), cmp.Or(*modeFlag, []string{sent, inPlace}[seed/2%2])
	return &sequence{
		project: p, dice: d, seed: seed, reported: map[string]bool{},
		reference: side{s, s.nodes[last:], byCompose, p.name}, tested: side{s, s.nodes[:last], mode, p.name},
	}
}

func (q *sequence) String() string {
	return fmt.Sprintf("-compose.seed=%d -compose.seeds=1 -compose.nodes=%d -compose.mode=%s\n%v\n%s",
		q.seed, len(q.tested.nodes), q.tested.mode, q.project, strings.Join(q.history, "\n"))
}

func (q *sequence) failf(format string, args ...any) {
	q.failed = true
	q.history = append(q.history, "  DIFFERENCE "+strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "\n      "))
}

// both runs an action on the two sides at once.
func (q *sequence) both(action func(side) result) (want, got result) {
	done := make(chan result)
	go func() { done <- action(q.reference) }()
	got = action(q.tested)
	return <-done, got
}

// step runs an action on both sides, and compares its exit status and then all services.
func (q *sequence) step(name string, action func(side) result) (want, got result) {
	if q.diverged {
		return want, got
	}
	began := time.Now()
	want, got = q.both(action)
	q.steps++
	q.history = append(q.history, fmt.Sprintf("%d. %s (status %d, %.0f s)", q.steps, name, want.status, time.Since(began).Seconds()))
	if want.status != got.status || want.status < 0 {
		q.failf("in the exit status\nCompose: %v\nmeshctl: %v", want, got)
		q.diverged = got.status != 0
	}
	if !q.diverged {
		q.compare()
	}
	return want, got
}

// expected waits until a service has settled under Compose, and returns what the tested side must show.
func (q *sequence) expected(v *service) (want facts) {
	if err := patiently().Try(func() (err error) {
		want, err = q.reference.observe(q.project, v)
		return err
	}); err != nil {
		q.failf("from the test's expectation: %s under Compose: %v\n%v", v.name, err, q.reference.compose("logs", "--tail", "10"))
		q.diverged = true
		return nil
	}
	for _, d := range differences {
		if d.apply != nil && q.tested.mode != byCompose {
			d.apply(want, v, q.tested.mode)
		}
	}
	return want
}

// compare waits until the tested side shows what is expected, and reports the facts that still differ at the deadline.
func (q *sequence) compare() {
	pending := map[*service]facts{q.db: q.expected(q.db), q.web: q.expected(q.web)}
	found := map[string]string{}
	patiently().Try(func() (err error) {
		clear(found)
		for v, want := range pending {
			if differing := q.differing(v, want); len(differing) > 0 {
				maps.Copy(found, differing)
				err = errors.New("the sides differ")
			} else {
				delete(pending, v)
			}
		}
		return err
	})
	for _, fact := range slices.Sorted(maps.Keys(found)) {
		q.failf("in %s: %s", fact, found[fact])
		q.reported[fact] = true
		q.diverged = q.diverged || strings.HasSuffix(fact, "containers")
	}
}

// differing describes the facts of a service that differ for the first time.
func (q *sequence) differing(v *service, want facts) map[string]string {
	got, _ := q.tested.observe(q.project, v)
	if n, ok := want["containers"]; ok && n != got["containers"] {
		want = facts{"containers": n} // all else follows from it
	}
	found := map[string]string{}
	for fact := range want {
		if name := v.name + ", " + fact; got[fact] != want[fact] && !q.reported[name] {
			found[name] = fmt.Sprintf("got %q, want %q", got[fact], want[fact])
		}
	}
	return found
}
