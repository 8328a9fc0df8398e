package conditions

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/orchestrator/store"
)

// One rule judges every way into a service: routes, called ports, published ports and virtual IPs.

const (
	// A way fails after minFailures that are one in clearShare of its attempts, in minSamples. Requests that mostly get errors need one look.
	minFailures, clearShare, minSamples = 10, 5, 3
	// Fewer failures than one in noiseShare do not count.
	noiseShare = 10
	// It works again when the failures have stopped for some time: for provenAfter with minSuccesses, for likelyAfter with fewer or with
	// new tasks, and otherwise for forgetAfter.
	minSuccesses                          = 3
	provenAfter, likelyAfter, forgetAfter = 15 * time.Second, 2 * time.Minute, time.Hour
	// If only some attempts have failed, the successes must be so many that sureFailures would have been among them.
	sureFailures = 8
	// Where clients are compared, their attempts keep this part of their weight at each look.
	fading = 0.9
)

type wayKey struct{ service, name string }

type ways map[wayKey]*way

// way follows the attempts on one way into a service.
type way struct {
	previous routing.Traffic // the counters of the previous look
	spell    spell
	// succeeded counts since the failures stopped, and unserved since the way lost its last task.
	succeeded, unserved int64
	lastFailure         time.Time
	blamed              []string         // the tasks at lastFailure, or nil if they are unknown
	fails               *store.Condition // nil if the way works
	// patient is set if even requests that mostly get errors need minSamples.
	patient bool
	// connections counts for the load balancer.
	connections attempts.Counter
	port        uint16 // of the task, in the last connection that has failed
	ipv6        bool   // likewise
}

// spell has the attempts since the failures began.
type spell struct {
	samples, total, failed, rejected int64
	// These fade.
	anyFailed, others, othersFailed float64
}

func (s *spell) add(c attempts.Counts) {
	if s.failed > 0 { // in the first look, the others may have come before the failures
		s.anyFailed = fading*s.anyFailed + float64(c.Failed)
		s.others, s.othersFailed = fading*s.others+float64(c.Others), fading*s.othersFailed+float64(c.OthersFailed)
	}
	s.total, s.failed, s.rejected = s.total+c.Total, s.failed+c.Failed, s.rejected+c.Rejected
	s.samples += min(c.Failed, 1)
}

// odd reports whether the failures are those of one client among several, or of a scanner, which mostly asks for what does not exist.
// The others need some weight, or a monitor would hide that the only real caller fails.
func (s *spell) odd() bool {
	return noiseShare*s.others > s.anyFailed && 2*noiseShare*s.othersFailed < s.others || s.rejected > s.failed && s.othersFailed < 1
}

// resumeWays continues with stored conditions.
func resumeWays(stored []store.Condition, fails store.ConditionType) ways {
	all := ways{}
	for _, c := range stored {
		key := wayKey{c.Service, c.Name}
		w := cmp.Or(all[key], &way{lastFailure: time.Now()})
		switch c.Type {
		case fails:
			all[key], w.fails = w, &c
		case store.RouteUnserved:
			all[key], w.unserved = w, minFailures
		default:
		}
	}
	return all
}

func (all ways) conditions() (out []store.Condition) {
	for key, w := range all {
		if w.fails != nil {
			out = append(out, *w.fails)
		}
		if w.unserved >= minFailures {
			out = append(out, store.Condition{Type: store.RouteUnserved, Service: key.service, Name: key.name})
		}
	}
	return out
}

// update judges the counters of a look. fails is the type of the condition.
func (w *way) update(fails store.ConditionType, t routing.Traffic) {
	added, s := t.Since(w.previous.Counts), &w.spell
	if w.unserved += t.Unserved - w.previous.Unserved; len(t.Tasks) > 0 {
		w.unserved = 0
	}
	w.previous, w.succeeded = t, w.succeeded+added.Succeeded
	s.add(added)
	failing := added.Failed > 0 && noiseShare*added.Failed >= added.Total
	switch {
	case failing && !s.odd():
		w.lastFailure, w.blamed, w.succeeded = time.Now(), append([]string{}, t.Tasks...), 0
	case w.blamed == nil && w.fails != nil && !w.fails.Doubtful:
		w.blamed = t.Tasks
	}
	lasts := s.samples >= minSamples || fails == store.RouteFails && !w.patient && 2*s.failed >= s.total && 2*added.Silent <= added.Failed
	proven := w.succeeded >= w.needed()
	quiet := time.Since(w.lastFailure)
	replaced := t.Problem == "" && !slices.ContainsFunc(t.Tasks, func(id string) bool { return slices.Contains(w.blamed, id) })
	switch {
	case quiet > provenAfter && proven, quiet > likelyAfter && (w.succeeded > 0 || replaced), quiet > forgetAfter:
		if w.fails = nil; !failing {
			*s = spell{}
		}
	case clearShare*s.failed < s.total:
		*s = spell{}
	case w.fails == nil && failing && !s.odd() && s.failed >= minFailures && lasts:
		w.fails = &store.Condition{Type: fails, Service: t.Service, Name: t.Route, Count: s.failed, Total: s.total, Error: w.symptom(added)}
	}
	if w.fails != nil {
		w.fails.Error, w.fails.Doubtful = cmp.Or(t.Problem, w.fails.Error), replaced || proven || s.odd()
	}
}

// needed returns the number of successes which show that the failures have stopped.
func (w *way) needed() int64 {
	total, failed := w.spell.total, w.spell.failed
	if w.fails != nil {
		total, failed = w.fails.Total, w.fails.Count
	}
	return min(max(minSuccesses, sureFailures*(total-failed)/max(failed, 1)), sureFailures*clearShare)
}

// symptom says what most of the failed attempts have got.
func (w *way) symptom(c attempts.Counts) string {
	switch {
	case 2*c.Refused > c.Failed && w.port != 0 && w.ipv6:
		return fmt.Sprintf("nothing listens on port %d over IPv6 in the container: a program on 0.0.0.0 must listen on :: as well", w.port)
	case 2*c.Refused > c.Failed && w.port != 0:
		return fmt.Sprintf("nothing listens on port %d in the container", w.port)
	case 2*c.Refused > c.Failed:
		return "nothing listens on the port in the container"
	case 2*c.Silent > c.Failed:
		return "they get no response"
	case w.port == 0:
		return "they get a server error"
	}
	return "they are reset"
}
