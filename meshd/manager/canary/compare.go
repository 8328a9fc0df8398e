// Package canary detects whether the new tasks of a rolling update fail more requests than the old tasks.
//
// [RunServices] runs on the leader. During an update, it fetches the results of recent requests from the nodes, and passes its conclusion
// to the service orchestrator. DESIGN.md says which errors stop an update.
//
// The comparison is a sequential probability ratio test of which version each failure hits. If both versions are equally good, the new
// version's share of the failures equals its share of the requests, however many requests fail. That share changes during an update, so the
// test computes it for each short block of consecutive requests. An outage then distorts only the blocks in which it begins or ends, and
// two blocks are never enough to decide the test.
//
// The requests of one client are not independent. The test therefore compares the client with the most failures only with itself. If there
// are other clients, their requests must confirm the result.
package canary

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/leader/services"
)

// Evidence is the natural logarithm of a likelihood ratio.
const (
	// badFactor is how much more often than the old version a bad one is assumed to fail.
	badFactor = 8
	blockSize = 16
	// maxPerBlock limits the evidence of a block.
	maxPerBlock = 2.25
	// threshold is the evidence that a good version reaches with a probability below 1/100. confirmation is needed from other clients.
	threshold, confirmation = 4.61, 1
	// A version must fail minShare of its requests to be stopped, and suspectShare to delay the update.
	minShare, suspectShare = 0.02, 0.05
	// enough is the number of requests below which a version counts as untested.
	enough = 20
	// maxOpen limits the requests that are kept, so that those of slower nodes can be sorted in.
	maxOpen = 4096

	maxPaths, shownPaths = 64, 3
)

type request struct {
	at              time.Duration // since the start of the update
	client          uint16
	updated, failed bool // updated is set for the new version
}

type count struct{ total, failed float64 }

func (c count) plus(o count) count { return count{c.total + o.total, c.failed + o.failed} }
func (c count) share() float64     { return c.failed / max(c.total, 1) }
func (c count) String() string     { return fmt.Sprintf("%.0f of %.0f", c.failed, c.total) }

// exceeds reports whether c has at least the given share of failures, and more than twice that of o.
func (c count) exceeds(o count, least float64) bool {
	return c.share() >= least && c.share() > 2*o.share()
}

// logLikelihood returns that of the count under its own share of failures.
func (c count) logLikelihood() float64 {
	if c.failed == 0 || c.failed == c.total {
		return 0
	}
	return c.failed*math.Log(c.share()) + (c.total-c.failed)*math.Log(1-c.share())
}

// versions counts requests by version.
type versions struct{ updated, old count }

func (v *versions) add(requests []request) {
	for _, r := range requests {
		c := &v.old
		if r.updated {
			c = &v.updated
		}
		if c.total++; r.failed {
			c.failed++
		}
	}
}

// evidence returns how strongly consecutive requests speak against the new version.
func evidence(requests []request) (sum float64) {
	for block := range slices.Chunk(requests, blockSize) {
		var v versions
		v.add(block)
		if all := v.updated.plus(v.old); all.failed < all.total && v.old.total > 0 {
			e := v.updated.failed*math.Log(badFactor) - all.failed*math.Log(1+(badFactor-1)*v.updated.total/all.total)
			sum += min(max(e, -maxPerBlock), maxPerBlock)
		}
	}
	return sum
}

// overlap returns the requests from the first of the new version to the last of the old one.
func overlap(requests []request) []request {
	for len(requests) > 0 && !requests[0].updated {
		requests = requests[1:]
	}
	for len(requests) > 0 && requests[len(requests)-1].updated {
		requests = requests[:len(requests)-1]
	}
	return requests
}

// worstClient returns the client for which the new version has failed most often, or else any.
func worstClient(requests []request) (worst uint16) {
	failures := map[uint16]int{}
	for i, r := range requests {
		if i == 0 {
			worst = r.client
		}
		if r.updated && r.failed {
			if failures[r.client]++; failures[r.client] > failures[worst] {
				worst = r.client
			}
		}
	}
	return worst
}

func split(requests []request, client uint16) (own, others []request) {
	own, others = make([]request, 0, len(requests)), make([]request, 0, len(requests))
	for _, r := range requests {
		if r.client == client {
			own = append(own, r)
		} else {
			others = append(others, r)
		}
	}
	return own, others
}

// tally sums up requests. others are those that do not come from the worst client.
type tally struct {
	all, together, others versions
	evidence, fromOthers  float64
}

func (t *tally) add(requests []request) {
	own, others := split(requests, worstClient(requests))
	t.all.add(requests)
	t.together.add(overlap(requests))
	t.others.add(others)
	e := evidence(overlap(others))
	// A long good start must not outweigh what follows.
	t.evidence = max(t.evidence, -2*threshold) + e + evidence(overlap(own))
	t.fromOthers = max(t.fromOthers, -2*threshold) + e
}

// comparison is the test of one update. It reads no clock.
type comparison struct {
	open    []request
	settled tally
	earlier count // requests before those that were added
	paths   map[string]int
	// first has the first requests of the new version. The times are those of its failures.
	first                     versions
	lastFailure, failingSince time.Duration
	// withData is the result of replacesData.
	withData bool
}

func (c *comparison) add(r request, path string) {
	c.open = append(c.open, r)
	if r.updated && c.first.updated.total < enough {
		c.first.add([]request{r})
	}
	if r.updated && r.failed {
		c.lastFailure = max(c.lastFailure, r.at)
	}
	if c.paths == nil {
		c.paths = map[string]int{}
	}
	if r.updated && r.failed && path != "" && (len(c.paths) < maxPaths || c.paths[path] > 0) {
		c.paths[path]++
	}
}

// compare evaluates the requests so far.
func (c *comparison) compare() (v services.Verdict) {
	slices.SortStableFunc(c.open, func(a, b request) int { return cmp.Compare(a.at, b.at) })
	if len(c.open) > maxOpen {
		n := len(c.open) - maxOpen/2
		c.settled.add(c.open[:n])
		c.open = slices.Delete(c.open, 0, n)
	}
	t := c.settled
	t.add(c.open)
	updated, old, before := t.all.updated, t.together.old, t.all.old.plus(c.earlier)
	alone, typical := t.others == versions{}, t.others.updated
	if alone || typical.total == 0 {
		typical = updated
	}
	switch {
	case t.evidence >= threshold && t.together.updated.exceeds(old, minShare):
		v.Failed = alone || t.fromOthers >= confirmation && t.others.updated.failed > 2
		v.Worse = fmt.Sprintf("new tasks failed %v requests, old tasks %v at the same time", t.together.updated, old)
		if !v.Failed {
			v.Worse += ", mostly for one client"
		}
		v.Worse += c.failingPaths()
	case updated.exceeds(old, minShare) && typical.exceeds(before, minShare) &&
		typical.logLikelihood()+before.logLikelihood()-typical.plus(before).logLikelihood() >= threshold:
		v.Worse = fmt.Sprintf("new tasks failed %v requests, old tasks %v in their last minutes%s", updated, before, c.failingPaths())
	}
	v.TooFew = min(updated.total, before.total) < enough
	v.Wait = updated.exceeds(old, suspectShare) && (t.evidence > 0 || updated.total < enough && updated.exceeds(before, 0))
	c.checkBroken(&v, before)
	return v
}

func (c *comparison) failingPaths() string {
	if len(c.paths) == 0 { // the kernel sees none
		return ""
	}
	paths := slices.SortedFunc(maps.Keys(c.paths), func(a, b string) int { return cmp.Or(c.paths[b]-c.paths[a], cmp.Compare(a, b)) })
	return " (failing paths: " + strings.Join(paths[:min(len(paths), shownPaths)], ", ") + ")"
}
