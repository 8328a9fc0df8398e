package backups

import (
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// pathsNamed returns the repositories with backups that have this volume or this path. An empty name stands for all.
func pathsNamed(c member.Control, name string) (paths []string, err error) {
	_, repositories, err := storedTarget(c)
	for _, r := range repositories {
		if r.Newest.ID != "" && (name == "" || r.Volume == name || r.Path == name) {
			paths = append(paths, r.Path)
		}
	}
	switch {
	case err != nil || len(paths) > 0:
		return paths, err
	case name == "":
		return nil, fault.New(http.StatusNotFound, "no volume has backups")
	}
	return nil, fault.New(http.StatusNotFound, "volume %.255q has no backups", name)
}

func checkBackups(r member.Request) ([]string, error) {
	paths, err := pathsNamed(r.Control, r.ID())
	if err != nil {
		return nil, err
	}
	for batch := range slices.Chunk(paths, control.MaxBatch) {
		err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
			for _, path := range batch {
				if old := tx.Repository(path); old != nil {
					next := *old
					next.CheckAsked++
					tx.Update(&next)
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return paths, nil
}

func forgetBackups(r member.Request, req backupsapi.ForgetBackups) ([]backupsapi.ForgottenBackup, error) {
	all, err := forgettable(r)
	if err != nil {
		return nil, err
	}
	chosen, err := toForget(all, req)
	if err != nil {
		return nil, err
	}
	ids := map[string][]string{}
	for _, b := range chosen {
		if !req.DryRun {
			ids[b.Repository] = append(ids[b.Repository], b.ID)
		}
	}
	for path := range ids {
		if err := targetOf(r.Control).Forget(r.Context(), path, ids[path]); err != nil {
			return nil, err
		}
	}
	return append([]backupsapi.ForgottenBackup{}, chosen...), nil // never null
}

// forgettable returns all backups of the volume that a request names.
func forgettable(r member.Request) (all []backupsapi.ForgottenBackup, err error) {
	name := r.ID()
	if name == "" {
		return nil, fault.Invalid("the name of the volume is missing")
	}
	paths, err := pathsNamed(r.Control, name)
	for _, path := range paths {
		list, err := targetOf(r.Control).List(r.Context(), path)
		if err != nil {
			return nil, err
		}
		for _, b := range list {
			all = append(all, backupsapi.ForgottenBackup{Repository: path, ID: b.ID, Time: b.Time, Foreign: b.Foreign})
		}
	}
	return all, err
}

func toForget(all []backupsapi.ForgottenBackup, req backupsapi.ForgetBackups) (chosen []backupsapi.ForgottenBackup, err error) {
	byID, byTime := len(req.IDs) > 0, !req.Before.IsZero()
	switch {
	case byID && byTime || (byID || byTime) == req.All:
		return nil, fault.Invalid("choose the backups in one way: by their IDs, with --before, or with --all")
	case req.All:
		return all, nil
	case byTime:
		return slices.DeleteFunc(all, func(b backupsapi.ForgottenBackup) bool { return !b.Time.Before(req.Before) }), nil
	}
	for _, id := range req.IDs {
		matches := func(b backupsapi.ForgottenBackup) bool { return id != "" && strings.HasPrefix(b.ID, id) }
		switch i := slices.IndexFunc(all, matches); {
		case i < 0:
			return nil, fault.NotFound("backup", id)
		case slices.ContainsFunc(all[i+1:], matches):
			return nil, fault.Invalid("several backups begin with %s", id)
		case !slices.ContainsFunc(chosen, matches):
			chosen = append(chosen, all[i])
		}
	}
	return chosen, nil
}
