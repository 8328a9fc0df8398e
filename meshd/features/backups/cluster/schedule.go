package cluster

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// retryAfter is the delay after a failed attempt.
	retryAfter = 5 * time.Minute
	// writeTimeout limits one attempt, unless the interval of the schedule is longer.
	writeTimeout = 30 * time.Minute
	// recordAgain is the delay after a result could not be stored.
	recordAgain = 5 * time.Second
	// maxError limits the length of a stored error in bytes.
	maxError = 1 << 10
)

// Schedules is the leader's control loop that writes periodic backups. The results are stored in the cluster state, so a new leader
// continues the schedule.
type Schedules struct {
	SchedulesConfig
	// Each schedule has a goroutine, so that a slow target does not delay the others. stop ends it, by the schedule's ID.
	stop    map[string]context.CancelFunc
	writers sync.WaitGroup
}

// SchedulesConfig configures a Schedules.
type SchedulesConfig struct {
	Store    *store.Store
	Proposer store.Proposer
	// NodeID is the ID of this manager.
	NodeID string
	// Version is the version of meshd.
	Version string
	Log     *slog.Logger
}

// NewSchedules returns a Schedules.
func NewSchedules(cfg SchedulesConfig) *Schedules { return &Schedules{SchedulesConfig: cfg} }

// Run runs the loop until ctx ends.
func (l *Schedules) Run(ctx context.Context) error {
	l.stop = map[string]context.CancelFunc{}
	ctx, cancel := context.WithCancel(ctx)
	defer l.writers.Wait()
	defer cancel()
	return control.Run(ctx, l.Store, l.Log, l)
}

// Reset implements control.Loop.
func (l *Schedules) Reset(*store.View) {}

// Observe implements control.Loop.
func (l *Schedules) Observe(store.Event) {}

// Round implements control.Loop.
func (l *Schedules) Round(ctx context.Context) (again time.Time, err error) {
	all := All(l.Store)
	for id, stop := range l.stop {
		if !slices.ContainsFunc(all, func(b Schedule) bool { return b.ID == id }) {
			stop()
			delete(l.stop, id)
		}
	}
	for _, b := range all {
		if l.stop[b.ID] == nil {
			ctx, stop := context.WithCancel(ctx)
			l.stop[b.ID] = stop
			l.writers.Go(func() { l.follow(ctx, b) })
		}
	}
	return time.Time{}, nil
}

// All returns the schedules of a cluster.
func All(s *store.Store) (out []store.BackupSchedule) {
	s.View(func(v *store.View) {
		if c := v.Cluster(); c != nil {
			out = c.Backups
		}
	})
	return out
}

// untilDue returns the time until the next backup of a schedule.
func untilDue(b Schedule) time.Duration {
	pause := b.Every
	if b.Last.Failed() {
		pause = min(pause, retryAfter)
	}
	return min(time.Until(b.Last.Tried.Add(pause)), pause) // the clock of the previous leader may have been ahead
}

// follow writes the backups of a schedule until ctx ends.
func (l *Schedules) follow(ctx context.Context, b Schedule) {
	for tick.Sleep(ctx, untilDue(b)) {
		b.Last = l.write(ctx, b)
		for delay := time.Duration(0); tick.Sleep(ctx, delay); delay = recordAgain {
			err := l.record(ctx, b)
			if err == nil {
				break
			}
			l.Log.Warn("backup result not stored", "schedule", b.ID, "error", err)
			if untilDue(b) <= 0 {
				break
			}
		}
	}
}

// write writes one backup and returns the result.
func (l *Schedules) write(ctx context.Context, b Schedule) store.BackupResult {
	now := time.Now().UTC()
	limited, cancel := context.WithTimeout(ctx, max(writeTimeout, b.Every))
	defer cancel()
	name, size, err := writeTo(limited, filestore.Open(b.Folder, b.S3), b, l.Store, l.Version, now)
	result := b.Last
	if ctx.Err() != nil {
		return result // lost leadership, or the schedule was removed
	}
	result.Tried, result.Error = now, ""
	if err != nil {
		result.Error = strings.ToValidUTF8(err.Error()[:min(len(err.Error()), maxError)], "")
	}
	if name == "" {
		l.Log.Error("backup failed", "schedule", b.ID, "error", err)
		return result
	}
	result.Written, result.File, result.Size, result.Node = now, name, size, l.NodeID
	l.Log.Info("backup written", "schedule", b.ID, "file", name, "bytes", size)
	if err != nil {
		l.Log.Warn("old backups not removed", "schedule", b.ID, "error", err)
	}
	return result
}

// record stores the last result of a schedule.
func (l *Schedules) record(ctx context.Context, b Schedule) error {
	return store.Transact(ctx, l.Store, l.Proposer, func(tx *store.Tx) error {
		c := tx.Cluster()
		i := slices.IndexFunc(c.Backups, func(o store.BackupSchedule) bool { return o.ID == b.ID })
		if i < 0 {
			return nil // removed meanwhile
		}
		next := *c
		next.Backups = slices.Clone(c.Backups)
		next.Backups[i].Last = b.Last
		tx.Update(&next)
		return nil
	})
}
