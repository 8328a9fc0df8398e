package backup

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// retryAfter is the delay after a failed attempt.
	retryAfter = 5 * time.Minute
	// writeTimeout limits one attempt.
	writeTimeout = 30 * time.Minute
	// maxError limits the length of a stored error in bytes.
	maxError = 1 << 10
)

// Schedules is the leader's control loop that writes periodic backups. The results are stored in the cluster state, so a new leader
// continues the schedule.
type Schedules struct {
	SchedulesConfig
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
func NewSchedules(cfg SchedulesConfig) *Schedules { return &Schedules{cfg} }

// Run runs the loop until ctx ends.
func (l *Schedules) Run(ctx context.Context) error { return control.Run(ctx, l.Store, l.Log, l) }

// Reset implements control.Loop.
func (l *Schedules) Reset(*store.View) {}

// Observe implements control.Loop.
func (l *Schedules) Observe(store.Event) {}

// Round implements control.Loop.
func (l *Schedules) Round(ctx context.Context) (again time.Time, err error) {
	now := time.Now()
	var due sync.WaitGroup
	for _, b := range All(l.Store) {
		if at := Due(b); at.After(now) {
			again = control.Earlier(again, at)
			continue
		}
		again = control.Earlier(again, now.Add(retryAfter)) // fallback if the result, which triggers the next round, is not stored
		due.Go(func() { l.write(ctx, b) })
	}
	due.Wait()
	return again, nil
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

// Due returns when the next backup of a schedule is due.
func Due(b store.BackupSchedule) time.Time {
	if b.Last.Error != "" {
		return b.Last.Tried.Add(min(b.Every, retryAfter))
	}
	return b.Last.Tried.Add(b.Every)
}

// write writes one backup and stores the result.
func (l *Schedules) write(ctx context.Context, b store.BackupSchedule) {
	now := time.Now().UTC()
	limited, cancel := context.WithTimeout(ctx, writeTimeout)
	name, size, err := writeTo(limited, targetOf(b), b, l.Store, l.Version, now)
	cancel()
	if ctx.Err() != nil {
		return // lost leadership
	}
	result := b.Last
	result.Tried, result.Error = now, ""
	if err != nil {
		result.Error = strings.ToValidUTF8(err.Error()[:min(len(err.Error()), maxError)], "")
		l.Log.Error("backup failed", "schedule", b.ID, "error", err)
	}
	if name != "" {
		result.Written, result.File, result.Size, result.Node = now, name, size, l.NodeID
		l.Log.Info("backup written", "schedule", b.ID, "file", name, "bytes", size)
	}
	err = store.Transact(ctx, l.Store, l.Proposer, func(tx *store.Tx) error {
		c := tx.Cluster()
		i := slices.IndexFunc(c.Backups, func(o store.BackupSchedule) bool { return o.ID == b.ID })
		if i < 0 {
			return nil // removed meanwhile
		}
		next := *c
		next.Backups = slices.Clone(c.Backups)
		next.Backups[i].Last = result
		tx.Update(&next)
		return nil
	})
	if err != nil && ctx.Err() == nil {
		l.Log.Error("the result of a backup is not stored", "schedule", b.ID, "error", err)
	}
}
