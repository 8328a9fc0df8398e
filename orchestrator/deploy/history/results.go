package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/absence"
	"github.com/meshd/meshd/orchestrator/deploy/result"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// A deploy is looked at every judgePoll, or less often if that would take more than one part in idleShare of the time.
	judgePoll, maxJudgePoll, idleShare = 200 * time.Millisecond, 5 * time.Second, 20
	// MaxWait is the age at which a deploy without a result is late. If no leader has begun to judge it by then, none will.
	MaxWait = time.Hour
)

// results is the part of Loop that stores the result of each deploy.
type results struct {
	book Book
	// trials has the stacks whose newest deploy may need a look.
	trials map[string]*trial
	// failed has the stack of each service whose deploy has failed. It may still recover, as when a missing node joins.
	failed map[string]string
	next   time.Time
}

// trial is the judgement of one attempt of a deploy.
type trial struct {
	deploy  *store.Deploy
	watches []*result.Watch
}

func (r *results) observe(e store.Event) {
	stack := ""
	switch o := e.Object().(type) {
	case *store.Deploy:
		stack, r.next = o.Stack, time.Time{}
	case *store.Task:
		if o.Status.State == swarm.TaskStateRunning || o.Status.State == swarm.TaskStateComplete {
			stack = r.failed[o.ServiceID]
		}
	case *store.Service:
		if e.New == nil {
			delete(r.failed, o.ID)
		} else if o.Primary.Task != "" {
			stack = r.failed[o.ID]
		}
	}
	if stack != "" && r.trials[stack] == nil {
		r.trials[stack] = &trial{}
	}
}

// round returns the time of the next one, or zero.
func (r *results) round(ctx context.Context) (time.Time, error) {
	if !time.Now().Before(r.next) {
		var busy time.Duration
		for stack, t := range r.trials {
			done := false
			err := store.Transact(ctx, r.book.Store, r.book.Proposer, func(tx *store.Tx) error {
				began := time.Now()
				done = r.judge(tx, stack, t)
				busy += time.Since(began)
				return nil
			})
			if err != nil {
				return time.Time{}, err
			}
			if done {
				delete(r.trials, stack)
			}
		}
		r.next = time.Now().Add(min(max(idleShare*busy, judgePoll), maxJudgePoll))
	}
	if len(r.trials) == 0 {
		return time.Time{}, nil
	}
	return r.next, nil
}

// judge stores the results of a stack that have become known, and reports whether it needs no further look.
func (r *results) judge(tx *store.Tx, stack string, t *trial) (done bool) {
	if tx.Deploying(stack) {
		return false
	}
	entries := tx.DeploysOf(stack)
	done = true
	for _, d := range entries {
		next, newest := *d, d == last(entries)
		switch {
		case d.Result == store.Failed && newest && !d.Incomplete:
			now, _ := t.look(tx.View, d)
			if done = now != store.Pending; now == store.RolledOut {
				next.Result, next.Why, next.Unfinished, next.Retried = now, "", false, time.Now().UTC()
			}
			for _, w := range t.watches {
				r.failed[w.ID] = stack
			}
		case !awaitsResult(d), !newest && d.Result == "" && len(d.Awaits) == 0: // an earlier version has reported that one
		case d.Incomplete:
			next.Result, next.Why = store.Failed, "a part of the stack was refused, or did not arrive"
		case !newest:
			next.Result = store.Replaced
		default:
			next.Result, next.Why = t.look(tx.View, d)
			next.Unfinished, done = next.Result == store.Failed && t.toBlame(tx.View), next.Result != store.Pending
		}
		if next.Result != d.Result {
			if newest && time.Since(d.Began()) >= MaxWait { // messages have called that attempt unfinished
				next.Retried = time.Now().UTC()
			}
			tx.Update(&next)
		}
	}
	return done
}

// awaitsResult reports whether the leader is going to store a result for a closed deploy.
func awaitsResult(d *store.Deploy) bool {
	return d.Result == store.Pending || d.Result == "" && d.Author != "" && time.Since(d.CreatedAt) < MaxWait
}

// look observes the services once more. A deploy has a result when each of them has one.
func (t *trial) look(v *store.View, d *store.Deploy) (_ store.Result, why string) {
	const named = 5
	if t.deploy == nil || t.deploy.ID != d.ID || !t.deploy.Began().Equal(d.Began()) {
		if rotationDue(v, d) {
			return store.Pending, ""
		}
		t.deploy, t.watches = d, watchesOf(v, d)
	}
	nodes := map[string]*store.Node{}
	for _, n := range v.Nodes() {
		nodes[n.ID] = n
	}
	var failures []string
	var pending, overtaken bool
	for _, w := range t.watches {
		switch s := v.Service(w.ID); {
		case w.Outcome == result.Failed:
		case s == nil:
			w.Verdict = result.Verdict{Outcome: result.Failed, Overtaken: true}
		default:
			o := result.Observe(s, v.TasksOfService(s.ID))
			o.Nodes = nodes
			if w.Observe(o, t.watches); w.Overtaken && digestOf(s.Spec) == d.Services[w.Name] { // it was only restarted
				*w = *result.NewWatch(result.Change{ID: w.ID, Name: w.Name}, false)
			}
		}
		if pending, overtaken = pending || w.Outcome == result.Undecided, overtaken || w.Overtaken; w.Brief != "" {
			failures = append(failures, w.Name+" "+w.Brief+obstacleOf(v, w.ID))
		}
	}
	switch {
	case pending:
		return store.Pending, ""
	case len(failures) > 0:
		return store.Failed, phrase.Some(failures, named)
	case overtaken:
		return store.Replaced, ""
	}
	return store.RolledOut, ""
}

// toBlame reports whether a deploy has failed in what it has changed. A service that was ill before must not rule out all rollbacks.
func (t *trial) toBlame(v *store.View) bool {
	return slices.ContainsFunc(t.watches, func(w *result.Watch) bool {
		s := v.Service(w.ID)
		return w.Brief != "" && (s == nil || s.Hold != nil || services.Paused(s) || s.Why().RolledBack ||
			slices.Contains(t.deploy.Changed, w.Name))
	})
}

// rotationDue reports whether a service has yet to get the new secrets or configs of a deploy.
func rotationDue(v *store.View, d *store.Deploy) bool {
	return slices.ContainsFunc(d.Rotated, func(name string) bool {
		s := v.ServiceByName(name)
		return s != nil && digestOf(s.Spec) != d.Services[name] && digestOf(specAfter(v, d, s)) == d.Services[name]
	})
}

// watchesOf returns the watches for the services of a deploy. These may have changed since it has closed.
func watchesOf(v *store.View, d *store.Deploy) (all []*result.Watch) {
	names := slices.Concat(d.Awaits, d.Rotated)
	if len(names) == 0 {
		names = slices.DeleteFunc(slices.Clone(d.Changed), func(name string) bool { return d.Services[name] == "" })
	}
	for _, name := range names {
		s := cmp.Or(v.ServiceByName(name), &store.Service{})
		kept := digestOf(s.Spec) == d.Services[name]
		returns := kept && d.Restores != 0 && s.SentIn != d.ID // it was on its way back before the rollback of its stack
		w := result.NewWatch(result.Change{ID: s.ID, Name: name, Rollback: returns}, false)
		if !kept && !s.Why().RolledBack {
			w.Verdict = result.Verdict{Outcome: result.Failed, Overtaken: true}
		}
		all = append(all, w)
	}
	return all
}

// obstacleOf returns the end of the text about a service's failure, if a node may be the cause and not the new version.
func obstacleOf(v *store.View, serviceID string) string {
	if s := v.Service(serviceID); s != nil {
		if obstacle := absence.Obstacle(v, s); obstacle != "" {
			return " (" + obstacle + ")"
		}
	}
	return ""
}
