package floating

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// abandonAfter is how long after Timeout the leader removes an address that is still pending, because its creator has died.
	abandonAfter = 30 * time.Second
	// reportTime is how long a new address waits for the reports of all nodes, one of which may have it already.
	reportTime = 5 * time.Second
	// drainTime is how long the tasks of a drained node wait for its addresses to move.
	drainTime = time.Minute
	// idleShare limits the time for which the loop locks the store. It rests for this multiple of the time that a decision took.
	idleShare = 10
)

// Timeout returns how long a creation or a move may take. It allows for four hooks that time out.
func Timeout(a *store.Address) time.Duration { return 2*time.Minute + 4*a.HookDelay() }

// candidateLoop keeps the last claim and the candidates of each address up to date. It runs on the leader.
type candidateLoop struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
	// used is set if there may be anything to decide, and dirty if something has changed since the last round.
	used, dirty bool
	// began has the beginnings of the waits that have a time limit. A new leader begins them again.
	began map[string]time.Time
	// due is the next end of such a wait, or zero. rested is the earliest time of the next round.
	due, rested time.Time
}

// newCandidateLoop returns a candidateLoop.
func newCandidateLoop(s *store.Store, p store.Proposer, log *slog.Logger) *candidateLoop {
	return &candidateLoop{store: s, proposer: p, log: log.With("loop", "addresses")}
}

// Run works until ctx is done.
func (l *candidateLoop) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *candidateLoop) Reset(*store.View) { l.dirty = true }

// Observe implements control.Loop.
func (l *candidateLoop) Observe(e store.Event) {
	switch e.Object().(type) {
	case *store.Address, *store.AddressReport:
		l.dirty = true
	case *store.Node:
		l.dirty = l.dirty || l.used
	}
}

// Round implements control.Loop.
func (l *candidateLoop) Round(ctx context.Context) (time.Time, error) {
	switch now := time.Now(); {
	case !l.dirty && (l.due.IsZero() || now.Before(l.due)):
		return l.due, nil
	case now.Before(l.rested):
		return l.rested, nil
	}
	err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
		r := round{Tx: tx, now: time.Now(), before: l.began, began: map[string]time.Time{}}
		r.decide()
		l.used, l.began, l.due, l.rested = len(tx.Addresses()) > 0, r.began, r.due, r.now.Add(idleShare*time.Since(r.now))
		return nil
	})
	l.dirty = err != nil
	return l.due, err
}

// round is one decision about all addresses.
type round struct {
	*store.Tx
	now, due time.Time
	// before has the waits of the previous round, and began those that go on.
	before, began map[string]time.Time
}

// expired reports whether all rounds for some time have waited for the same thing.
func (r *round) expired(what string, limit time.Duration) bool {
	r.began[what] = control.Earlier(r.before[what], r.now)
	end := r.began[what].Add(limit)
	if !r.now.Before(end) {
		return true
	}
	r.due = control.Earlier(r.due, end)
	return false
}

func (r *round) decide() {
	var all []*store.Address
	for _, a := range r.Addresses() {
		if a.Pending && r.expired("create "+a.ID, Timeout(a)+abandonAfter) {
			r.Remove(a)
			continue
		}
		all = append(all, r.withOwnership(*a))
	}
	spread, entries := newSpread(r.View, all), map[string]time.Duration{}
	for _, a := range all {
		j := NewEligibility(r.View, a)
		if a.MoveTo != "" && (j.Blocker(r.Node(a.MoveTo)) != "" || r.expired("move "+a.ID+a.MoveTo, Timeout(a))) {
			a.MoveTo = ""
		}
		if !a.Pending || len(a.Candidates) > 0 || r.allReported(a) {
			a.Candidates = spread.candidates(j)
		}
		if j.Successor() != nil {
			entries[a.Last.Node] = max(entries[a.Last.Node], drainTime+2*a.HookDelay())
		}
		if !reflect.DeepEqual(a, r.Address(a.Addr)) {
			r.Update(a)
		}
	}
	r.markEntries(entries)
	for _, report := range r.AddressReports() {
		if (len(all) == 0 || r.Node(report.NodeID) == nil) && r.Len() < control.MaxBatch {
			r.Remove(report)
		}
	}
}

// withOwnership returns an address with the newest claim that was reported.
func (r *round) withOwnership(a store.Address) *store.Address {
	for _, id := range involved(&a) {
		s, _ := StatusOf(r.View, &a, id)
		if s.Claim.Node != id || !s.Claim.Newer(a.Last) || !placement.Reached(r.Node(id)) {
			continue
		}
		if a.Last.Node != id {
			a.Since, a.Reason, a.MoveTo = r.now.UTC(), s.Reason, ""
			if a.Last.Node != "" {
				a.Moves++
			}
		}
		a.Last = s.Claim
	}
	return &a
}

// allReported reports whether the nodes have said that a new address is free.
func (r *round) allReported(a *store.Address) bool {
	waiting := slices.ContainsFunc(r.Nodes(), func(n *store.Node) bool {
		_, reported := StatusOf(r.View, a, n.ID)
		return !reported && n.Status.State == swarm.NodeStateReady
	})
	return InUse(r.View, a) == "" && (!waiting || r.expired("survey "+a.ID, reportTime))
}

// markEntries sets store.Node.Entry. It must be set before a drain, which the other loops see at the same time as this one.
// entries says how long the drain of each node may wait.
func (r *round) markEntries(entries map[string]time.Duration) {
	for _, n := range r.Nodes() {
		limit, want := entries[n.ID]
		if want && n.Spec.Availability == swarm.NodeAvailabilityDrain {
			want = n.Entry && !r.expired("drain "+n.ID, limit)
		}
		if n.Entry != want {
			next := *n
			next.Entry = want
			r.Update(&next)
		}
	}
}
