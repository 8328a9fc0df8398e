package problems

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// After a round, the loop rests for idleShare times as long as the checks took, within these limits.
	minRest, maxRest = 500 * time.Millisecond, 10 * time.Second
	idleShare        = 100
	// settle is the time between a change and its round, in which the leader's other loops react. A state that lasts for a moment could
	// otherwise close a problem, or list an effect before its cause.
	settle = 250 * time.Millisecond
	// askTimeout limits a check that calls others, and askRetry is the pause after its failure.
	askTimeout, askRetry = 3 * time.Second, 10 * time.Second
	// takeover is how long a new leader closes none of the problems that it has inherited. Nodes have yet to report to it.
	takeover = 15 * time.Second
	// recovery is how long an effect may outlast its cause before it becomes a problem itself.
	recovery = 40 * time.Second
)

// scope is one key of one check.
type scope struct {
	check int
	key   string
}

// sighting has the times at which a finding was first made, and at which its cause ended.
type sighting struct {
	first, freed time.Time
	hidden       bool
}

// Loop keeps the stored list up to date. It runs on the leader, and only checks what has changed. In a healthy, idle cluster it sleeps.
type Loop struct {
	store    *store.Store
	proposer store.Proposer
	manager  member.Control
	log      *slog.Logger
	checks   []check.Check
	touch    []func(key string) // for each check

	due      map[scope]time.Time // when a scope has to be judged; zero means at once
	findings map[scope][]check.Finding
	seen     map[string]sighting // by the ID of the problem
	began    time.Time

	// changed is set if something has happened since the last round. Otherwise the next one is at wake. None is before rested.
	changed      bool
	wake, rested time.Time
}

// NewLoop returns a Loop for one term as leader. Only checks with Ask need m.
func NewLoop(s *store.Store, p store.Proposer, m member.Control, checks []check.Check, log *slog.Logger) *Loop {
	checks = slices.DeleteFunc(slices.Clone(checks), func(c check.Check) bool { return c.Observe == nil })
	l := &Loop{
		store: s, proposer: p, manager: m, checks: checks, log: log.With("loop", "problems"), began: time.Now(),
		due: map[scope]time.Time{}, findings: map[scope][]check.Finding{},
	}
	for i := range checks {
		l.touch = append(l.touch, func(key string) {
			l.due[scope{i, key}] = time.Time{}
			l.noteChange()
		})
	}
	return l
}

// Run works until ctx is done.
func (l *Loop) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	l.touchFindings()
	for i, j := range l.checks {
		for _, key := range allKeys(j, v) {
			l.touch[i](key)
		}
	}
}

func allKeys(j check.Check, v *store.View) []string {
	if j.Keys == nil {
		return []string{""}
	}
	return j.Keys(v)
}

// noteChange asks for a round. Further changes do not postpone it.
func (l *Loop) noteChange() {
	if !l.changed && time.Until(l.rested) < settle {
		l.rested = time.Now().Add(settle)
	}
	l.changed = true
}

func (l *Loop) touchFindings() {
	l.noteChange()
	for s := range l.findings {
		l.due[s] = time.Time{}
	}
}

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Problem:
		return
	case *store.Silence:
		l.changed = true
	case *store.Node:
		if old, _ := e.Old.(*store.Node); e.Action != store.Update || old.Status.State != o.Status.State || old.Spec.Availability != o.Spec.Availability {
			l.touchFindings()
		}
	}
	for i, j := range l.checks {
		j.Observe(e, l.touch[i])
	}
}

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	now := time.Now()
	switch {
	case !l.changed && (l.wake.IsZero() || now.Before(l.wake)):
		return l.wake, nil
	case now.Before(l.rested):
		return l.rested, nil
	}
	var busy time.Duration
	l.wake = time.Time{}
	for s, at := range l.due {
		if !now.Before(at) {
			busy += l.run(ctx, s)
		}
		l.wake = control.Earlier(l.wake, l.due[s])
	}
	l.rested = time.Now().Add(min(max(idleShare*busy, minRest), maxRest))
	err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
		c := &check.Case{View: tx.View, Now: time.Now(), Again: l.wake}
		l.write(tx, c, l.list(c))
		l.wake = c.Again
		return nil
	})
	l.changed = err != nil
	return l.wake, err
}

// run runs the check of one scope, and returns how long that has locked the store.
func (l *Loop) run(ctx context.Context, s scope) (busy time.Duration) {
	c := check.Case{Now: time.Now()}
	if j := l.checks[s.check]; j.Ask == nil {
		l.store.View(func(v *store.View) {
			c.View, c.Now = v, time.Now()
			j.Find(&c, s.key)
			busy = time.Since(c.Now)
		})
	} else {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		if err := j.Ask(ctx, &c, l.manager); err != nil {
			l.log.Debug("check failed, will retry", "error", err)
			c.Findings, c.Again = l.findings[s], c.Now.Add(askRetry)
		}
	}
	if l.due[s] = c.Again; c.Again.IsZero() {
		delete(l.due, s)
	}
	if l.findings[s] = c.Findings; len(c.Findings) == 0 {
		delete(l.findings, s)
	}
	return busy
}

// list returns the problems that should be open now.
func (l *Loop) list(c *check.Case) []*store.Problem {
	var all []check.Finding
	for found := range maps.Values(l.findings) {
		all = append(all, found...)
	}
	before := l.seen
	l.seen = map[string]sighting{}
	return fold(c.View, all, func(f *check.Finding, hidden bool) bool {
		s := before[f.ID]
		if s.hidden && !hidden {
			s.freed = c.Now
		}
		s.first, s.hidden = cmp.Or(s.first, c.Now), hidden
		l.seen[f.ID], f.Since = s, cmp.Or(f.Since, s.first)
		if hidden { // an effect that a new leader finds is no news
			return s.first.Sub(l.began) < takeover || c.Passed(s.first.Add(f.For))
		}
		return c.Problem(f.ID) != nil || c.Passed(s.first.Add(f.For)) && c.Passed(s.freed.Add(recovery))
	})
}

// write stores the differences to a list, and removes the silences that have ended.
func (l *Loop) write(tx *store.Tx, c *check.Case, list []*store.Problem) {
	open := map[string]store.Severity{}
	for _, p := range list {
		open[p.ID], p.Since = p.Severity, cmp.Or(p.Since, c.Now).UTC()
		old := tx.Problem(p.ID)
		if old != nil {
			p.Meta, p.Since = old.Meta, old.Since
		}
		switch {
		case reflect.DeepEqual(old, p):
		case tx.Len() < control.MaxBatch:
			tx.Save(p)
		default:
			c.Again = c.Now
		}
	}
	for _, p := range tx.Problems() {
		if open[p.ID] == "" && (!p.CreatedAt.Before(l.began) || c.Passed(l.began.Add(takeover))) {
			tx.Remove(p)
		}
	}
	for _, s := range tx.Silences() {
		if c.Passed(s.Until) || open[s.ProblemID].Rank() > s.Severity.Rank() {
			tx.Remove(s)
		}
	}
}
