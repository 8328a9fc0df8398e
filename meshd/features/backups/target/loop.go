package target

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// interval is the time between two checks of a repository, and the least between two prunes.
	interval = 24 * time.Hour
	// soon is the time until the first check, and until work that has failed is tried again.
	soon = time.Hour
	// busyPause is the time until work that could not begin or be recorded is tried again.
	busyPause = 20 * time.Second
)

// Lead checks and prunes the repositories until ctx ends, one at a time. What users ask for does not wait for that.
func (s *Server) Lead(ctx context.Context) error {
	u := &upkeep{server: s}
	var workers sync.WaitGroup
	defer workers.Wait()
	for i, work := range []func(context.Context) time.Time{u.refresher(), u.worker(regular), u.worker(asked)} {
		u.wake[i] = make(chan struct{}, 1)
		workers.Go(func() { repeat(ctx, u.wake[i], work) })
	}
	return control.Run(ctx, s.cfg.Store, s.cfg.Log, u)
}

// repeat calls work when it is woken, and at the time that work returns unless that is zero.
func repeat(ctx context.Context, wake <-chan struct{}, work func(context.Context) time.Time) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		if again := work(ctx); !again.IsZero() {
			due = time.After(time.Until(again))
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-due:
		}
	}
}

// upkeep is the state of Lead. As a control.Loop it only wakes the goroutines, whose work may take hours.
type upkeep struct {
	server *Server
	wake   [3]chan struct{}
	// running has the paths of the repositories in work.
	running sync.Map
}

// Reset implements control.Loop.
func (u *upkeep) Reset(*store.View) {
	for _, wake := range u.wake {
		tick.Wake(wake)
	}
}

// Observe implements control.Loop.
func (u *upkeep) Observe(e store.Event) {
	if kind := e.Object().Kind(); kind == store.KindRepository || kind == store.KindCluster {
		u.Reset(nil)
	}
}

// Round implements control.Loop.
func (*upkeep) Round(context.Context) (time.Time, error) { return time.Time{}, nil }

// refresher returns work that reads each target once, because the state may come from an older backup.
func (u *upkeep) refresher() func(context.Context) time.Time {
	done, backoff := "unknown", tick.Backoff{Min: time.Second, Max: time.Minute}
	return func(ctx context.Context) time.Time {
		t, _ := u.server.current()
		if t.ID == done {
			return time.Time{}
		}
		if err := u.server.Refresh(ctx); err != nil && ctx.Err() == nil {
			u.server.cfg.Log.Warn("cannot list the backups of volumes", "error", err)
			return time.Now().Add(backoff.Next())
		}
		done = t.ID
		return time.Time{}
	}
}

// job is a check or a prune.
type job struct {
	repository *store.Repository
	// due is zero if there is nothing to do.
	due   time.Time
	prune bool
}

// asked returns what users want done with a repository.
func asked(r *store.Repository, _ time.Time) job {
	if r.CheckAsked == 0 && r.PruneAsked == 0 {
		return job{}
	}
	return job{r, time.Unix(1, 0), r.PruneAsked > 0}
}

// regular returns the next regular work on a repository.
func regular(r *store.Repository, now time.Time) job {
	after := func(last store.Attempt, first time.Duration) time.Time {
		at := cmp.Or(last.At, r.CreatedAt)
		switch {
		case at.After(now.Add(interval)): // a wrong clock
			return now
		case last.At.IsZero():
			return at.Add(first)
		case last.Error != "" && !r.Damaged:
			return at.Add(soon)
		}
		return at.Add(interval)
	}
	j := job{repository: r}
	if r.Newest.ID != "" {
		j.due = after(r.Check, soon)
	}
	changed := r.Backup.At.After(r.Prune.At) || r.Prune.Error != "" // a failed backup leaves data too
	if due := after(r.Prune, interval); changed && !r.Damaged && (j.due.IsZero() || due.Before(j.due) && j.due.After(now)) {
		j.due, j.prune = due, true
	}
	return j
}

// worker returns work that does the most urgent of the jobs that plan returns.
func (u *upkeep) worker(plan func(*store.Repository, time.Time) job) func(context.Context) time.Time {
	postponed := map[string]time.Time{}
	return func(ctx context.Context) time.Time {
		var all []*store.Repository
		u.server.cfg.Store.View(func(view *store.View) { all = view.Repositories() })
		next, now := job{}, time.Now()
		for _, r := range all {
			j := plan(r, now)
			if until := postponed[r.Path]; !j.due.IsZero() && until.After(j.due) {
				j.due = until
			}
			if !j.due.IsZero() && (next.due.IsZero() || j.due.Before(next.due)) {
				next = j
			}
		}
		if next.due.IsZero() || next.due.After(now) {
			return next.due
		}
		if delete(postponed, next.repository.Path); !u.try(ctx, next) {
			postponed[next.repository.Path] = time.Now().Add(busyPause)
		}
		return now
	}
}

// try does a job, and reports whether its result is stored.
func (u *upkeep) try(ctx context.Context, j job) bool {
	s, r := u.server, *j.repository
	if _, busy := u.running.LoadOrStore(r.Path, true); busy {
		return false
	}
	defer u.running.Delete(r.Path)
	t, err := s.current()
	if err != nil {
		return false
	}
	work, event := s.check, "check of backups failed"
	if j.prune {
		work, event = s.prune, "old backups not pruned"
	}
	if err = work(ctx, r); errors.Is(err, errBusy) || ctx.Err() != nil {
		return false
	} else if err != nil {
		s.cfg.Log.Error(event, "repository", r.Path, "error", err)
	}
	if s.update(ctx, t, r.Path, func(next *store.Repository) { j.record(next, err) }) != nil {
		return false
	}
	failedFirst := r.Newest.ID == "" && r.Backup.Error != "" && r.PruneAsked == 0 // only the summary tells of it
	return err != nil || failedFirst || s.summarize(ctx, t, r.Path) == nil
}

// record notes the result of a job. Requests that have come since it began stay.
func (j job) record(r *store.Repository, err error) {
	if j.prune {
		r.Prune, r.PruneAsked = attempt(err), max(r.PruneAsked-j.repository.PruneAsked, 0)
	} else {
		r.Check, r.CheckAsked = attempt(err), max(r.CheckAsked-j.repository.CheckAsked, 0)
	}
	switch {
	case errors.Is(err, errDamaged):
		r.Check, r.Damaged = attempt(err), true
	case err == nil && !j.prune:
		r.Checks, r.Damaged = r.Checks+1, false
	}
}
