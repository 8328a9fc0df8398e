package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// Expire removes the backups that a policy does not keep, among those of this cluster with the lineage of its newest one. It removes
// none from a damaged repository, where an old one may be the last that works, and none while a loss waits for the user.
// It records a failure in the summary.
func (s *Server) Expire(ctx context.Context, path string, keep schedule.Policy) error {
	t, err := s.current()
	if err != nil || s.summary(path).Damaged {
		return err
	}
	entries, err := s.entries(ctx, t, path)
	shrunk, open, failure := s.shrunkMoments(ctx, t, path, entries)
	err = cmp.Or(err, failure)
	for _, e := range t.surplus(entries, keep, shrunk) {
		if !open && !s.inUse(e.ID) {
			err = cmp.Or(err, t.removeEntry(ctx, e))
		}
	}
	if err != nil {
		err = errors.Join(err, s.update(ctx, t, path, func(r *store.Repository) { r.Prune = attempt(err) }))
	}
	return err
}

// surplus returns the entries that expire. Those from the moments in shrunk take no place from the others.
func (t target) surplus(entries []entry, keep schedule.Policy, shrunk map[int64]bool) []entry {
	newest, _ := Newest(t.backups(entries))
	entries = slices.DeleteFunc(entries, func(e entry) bool { return e.damaged || e.Writer != t.writer || e.Lineage != newest.Lineage })
	kept, whole := map[string]bool{}, slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return shrunk[e.Time.UnixNano()] })
	for _, series := range [][]entry{entries, whole} {
		var times []time.Time
		for _, e := range series {
			times = append(times, e.Time)
		}
		for i, keeps := range keep.Keeps(times) {
			kept[series[i].ID] = kept[series[i].ID] || keeps
		}
	}
	return slices.DeleteFunc(entries, func(e entry) bool { return kept[e.ID] })
}

// inUse reports whether a restore that has not ended needs a backup.
func (s *Server) inUse(id string) (used bool) {
	s.cfg.Store.View(func(view *store.View) {
		for _, op := range view.VolumeOps() {
			for _, b := range op.Backups {
				used = used || b.ID == id && op.Action == store.RestoreVolumes && !op.Ended()
			}
		}
	})
	return used
}

// removeEntry removes a backup. The entry goes first, so that all listed backups can be restored.
func (t target) removeEntry(ctx context.Context, e entry) error {
	if err := t.files.Remove(ctx, e.file); err != nil {
		return err
	}
	return t.cleanUp(ctx, repository{path: e.Repository}.name("snapshots", e.ID))
}

// Forget removes backups of a repository by their IDs, and asks the leader to free their space. It works on any manager.
func (s *Server) Forget(ctx context.Context, path string, ids []string) error {
	if i := slices.IndexFunc(ids, s.inUse); i >= 0 {
		return rpc.Errorf(errdefs.ErrConflict, "backup %.8s is being restored", ids[i])
	}
	t, err := s.open(ctx)
	if err != nil {
		return err
	}
	before := s.summary(path)
	entries, err := s.entries(ctx, t, path)
	for _, e := range entries {
		if err == nil && slices.Contains(ids, e.ID) {
			err = t.removeEntry(ctx, e)
		}
	}
	if err != nil {
		err = fmt.Errorf("remove backups: %w", err)
	}
	return cmp.Or(err, s.askToPrune(ctx, t, before), s.summarize(ctx, t, path))
}

// askToPrune asks the leader to prune a repository. It brings back the summary if a refresh has just removed it for its empty list.
func (s *Server) askToPrune(ctx context.Context, t target, r store.Repository) error {
	return s.transact(ctx, t, func(tx *store.Tx) error {
		if old := tx.Repository(r.Path); old != nil {
			next := *old
			next.PruneAsked++
			tx.Update(&next)
		} else if r.Path != "" {
			tx.Create(&store.Repository{Path: r.Path, Volume: r.Volume, Service: r.Service, Hostname: r.Hostname, PruneAsked: 1})
		}
		return nil
	})
}
