package backups

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

const (
	// Only this many backups are stored as operations at once, although all daily ones are due at midnight.
	openPerNode, openPerCluster = 8, 64
	// A service is checked after a change, again while a due backup has to wait, and otherwise at rest.
	afterChange, whileWaiting, atRest = time.Second, 5 * time.Second, time.Minute
)

// loop creates the operations for regular backups. It runs on the leader.
type loop struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
	// next has the time of the next check of each service with a schedule, by ID. wake is that of the next round, or zero.
	next map[string]time.Time
	wake time.Time
	// open has the backups that have not ended, by ID.
	open map[string]*store.VolumeOp
	// reread is set if any service may have got a schedule, as with a new target.
	reread bool
}

// newLoop returns a loop.
func newLoop(s *store.Store, p store.Proposer, log *slog.Logger) *loop {
	return &loop{store: s, proposer: p, log: log.With("loop", "volume backups")}
}

// Run starts backups until ctx is done.
func (l *loop) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *loop) Reset(v *store.View) {
	l.next, l.open = map[string]time.Time{}, map[string]*store.VolumeOp{}
	for _, s := range v.Services() {
		l.Observe(store.Event{New: s})
	}
	for _, op := range v.VolumeOps() {
		l.Observe(store.Event{New: op})
	}
}

// Observe implements control.Loop.
func (l *loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Service:
		if o.Spec.Labels[label.Backup] != "" || volumes.Has(o) {
			l.changed(o.ID)
		}
	case *store.Cluster:
		l.reread = true
	case *store.Task:
		if _, scheduled := l.next[o.ServiceID]; scheduled {
			l.changed(o.ServiceID)
		}
	case *store.VolumeOp:
		if delete(l.open, o.ID); e.New != nil && o.Action == store.BackUpVolumes && !o.Ended() {
			l.open[o.ID] = o
		}
	}
}

func (l *loop) changed(service string) {
	soon := time.Now().Add(afterChange)
	l.next[service], l.wake = control.Earlier(l.next[service], soon), control.Earlier(l.wake, soon)
}

// Round implements control.Loop.
func (l *loop) Round(ctx context.Context) (time.Time, error) {
	if l.reread {
		l.reread = false
		l.store.View(func(v *store.View) {
			for _, s := range v.Services() {
				l.Observe(store.Event{New: s})
			}
		})
	}
	now := time.Now()
	if l.wake.IsZero() || now.Before(l.wake) {
		return l.wake, nil
	}
	var due []string
	for id, at := range l.next {
		if !at.After(now) {
			due = append(due, id)
		}
	}
	slices.SortFunc(due, func(a, b string) int { return l.next[a].Compare(l.next[b]) })
	for _, id := range due {
		if len(l.open) >= openPerCluster {
			break
		}
		if err := l.check(ctx, id); err != nil {
			return time.Time{}, err
		}
	}
	l.wake = time.Time{}
	for _, at := range l.next {
		l.wake = control.Earlier(l.wake, at)
	}
	if earliest := time.Now().Add(afterChange); !l.wake.IsZero() && l.wake.Before(earliest) {
		l.wake = earliest
	}
	return l.wake, nil
}

// check starts the most urgent backup of a service, if one is due.
func (l *loop) check(ctx context.Context, id string) error {
	var op *store.VolumeOp
	var again time.Time
	err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
		if op, again = l.decide(tx.View, tx.Service(id), time.Now()); op == nil {
			return nil
		}
		return volumes.Create(tx, op)
	})
	if l.next[id] = again; again.IsZero() {
		delete(l.next, id)
	}
	if op != nil && err == nil {
		l.open[op.ID] = op
	}
	return err
}

// decide returns the backup to start for a service, or nil. again is zero if the service is nil or has no schedule.
func (l *loop) decide(v *store.View, s *store.Service, now time.Time) (op *store.VolumeOp, again time.Time) {
	if s == nil {
		return nil, time.Time{}
	}
	settings, _ := schedule.SettingsOf(schedule.LabelsOf(v, s)) // schedule.Statuses reports the error
	if settings.Next == nil {
		return nil, time.Time{}
	}
	again = now.Add(atRest)
	sets := schedule.RegularSets(v, s)
	var oldest time.Time
	for _, set := range sets {
		var due time.Time
		for _, c := range set.Copies {
			due = control.Earlier(due, settings.Due(schedule.RepositoryOf(v, set.Service, c), now))
		}
		if due.After(now) || due.IsZero() {
			again = control.Earlier(again, due)
			continue
		}
		again = control.Earlier(again, now.Add(whileWaiting))
		if (op == nil || due.Before(oldest)) && l.mayStart(v, set, len(sets)) {
			op, oldest, again = backupOf(set, store.BySchedule), due, now
		}
	}
	return op, again
}

// mayStart reports whether one of a service's sets can be backed up now. They take turns, so that a replicated database keeps its quorum.
func (l *loop) mayStart(v *store.View, set schedule.Set, sets int) bool {
	var onNode, ofService int
	for _, op := range l.open {
		if op.From == set.NodeID {
			onNode++
		}
		if op.Service == set.Service {
			ofService++
		}
	}
	busy := func(c *store.Volume) bool { return volumes.OpOn(v, c.Name, c.NodeID) != nil }
	return onNode < openPerNode && ofService <= sets/10 && !set.Starting() && set.Obstacle(v) == "" && !slices.ContainsFunc(set.Copies, busy)
}

func backupOf(set schedule.Set, cause store.VolumeCause) *store.VolumeOp {
	return &store.VolumeOp{
		ID: store.NewID(), Action: store.BackUpVolumes, Cause: cause, Volumes: set.Names(), Service: set.Service, From: set.NodeID,
		Phase: store.OpQueued, Since: time.Now().UTC(),
	}
}

// inTheWay returns an operation that works on a copy which op needs and gives way to a restore, or nil if there is none.
func inTheWay(v *store.View, op *store.VolumeOp) *store.VolumeOp {
	for _, name := range op.Volumes {
		node := cmp.Or(op.From, op.To)
		if other := volumes.OpOn(v, name, node); other != nil && (other.Cause == store.BySchedule || stuckOn(v, other, node)) {
			return other
		}
	}
	return nil
}

// stuckOn reports whether one of an operation's nodes is down, and the operation cannot succeed without it.
func stuckOn(v *store.View, op *store.VolumeOp, node string) bool {
	reads := op.Action == store.BackUpVolumes || op.Action == store.MoveVolumes && !op.Installing
	return !placement.Reached(v.Node(node)) && (node == op.To || reads)
}
