package target

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/orchestrator/store"
)

// errOutdated means that a backup was added or removed while its list was read.
var errOutdated = errors.New("the list of backups has changed")

// Refresh makes the stored summaries agree with the target. It works on any manager.
func (s *Server) Refresh(ctx context.Context) error {
	last := map[string]entry{} // by path
	s.cfg.Store.View(func(view *store.View) {
		for _, r := range view.Repositories() {
			last[r.Path] = entry{}
		}
	})
	t, err := s.open(ctx)
	if err == nil {
		err = t.files.List(ctx, listsDir, maxFiles, func(name string, _ int64) {
			if e, ok := parseName(name); ok && name > last[e.Repository].file {
				last[e.Repository] = e
			}
		})
	}
	if err != nil && !errors.Is(err, ErrNoTarget) {
		return err
	}
	var updates errgroup.Group
	updates.SetLimit(parallelReads)
	for path, e := range last {
		if known := s.summary(path).Newest; t.ID == "" || e.ID != known.ID || known.ID != "" && !known.Compared {
			updates.Go(func() error { return s.summarize(ctx, t, path) })
		}
	}
	return updates.Wait()
}

// summarize stores the newest backup of a repository. t is zero if the cluster has no target.
func (s *Server) summarize(ctx context.Context, t target, path string) (err error) {
	for err = errOutdated; errors.Is(err, errOutdated); {
		before := s.summary(path).Newest.ID
		var entries []entry
		if t.ID != "" {
			if entries, err = s.entries(ctx, t, path); err != nil {
				return err
			}
		}
		newest, _ := Newest(t.backups(entries))
		err = s.transact(ctx, t, func(tx *store.Tx) error {
			switch old := tx.Repository(path); {
			case old == nil && newest.ID != "":
				tx.Create(&store.Repository{Path: path, Volume: newest.Volume, Service: newest.Service, Hostname: newest.Hostname, Newest: newest.VolumeBackup})
			case old == nil:
			case old.Newest.ID != before:
				return errOutdated
			case t.ID == "" || len(entries) == 0 && old.PruneAsked == 0:
				tx.Remove(old)
			case old.Newest.ID != newest.ID || old.Newest.Compared != newest.Compared:
				next := *old
				next.Newest = newest.VolumeBackup
				tx.Update(&next)
			}
			return nil
		})
	}
	return err
}
