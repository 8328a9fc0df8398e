package backups

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

func acceptChange(r member.Request, req backupsapi.AcceptChange) ([]string, error) {
	if req.Size == req.Retention || r.ID() == "" {
		return nil, fault.Invalid("name a volume, and either --size or --retention")
	}
	paths, err := pathsNamed(r.Control, r.ID())
	if err != nil {
		return nil, err
	}
	plan, nothing := acceptSize, "has not shrunk"
	if req.Retention {
		plan, nothing = acceptRetention, "waits for no stricter retention"
	}
	var changed map[string]store.Repository
	var says []string
	err = store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		changed, says = plan(tx.View, paths)
		if len(says) == 0 {
			return fault.New(http.StatusConflict, "nothing to accept: volume %s %s", r.ID(), nothing)
		}
		if req.DryRun {
			changed = nil
		}
		for _, next := range changed {
			tx.Update(&next)
		}
		return nil
	})
	for path, next := range changed {
		if err == nil && req.Retention {
			err = targetOf(r.Control).Expire(r.Context(), path, schedule.PolicyOf(next.Newest.Keep))
		}
	}
	return says, err
}

func acceptSize(v *store.View, paths []string) (changed map[string]store.Repository, says []string) {
	changed = map[string]store.Repository{}
	for _, path := range paths {
		if r := v.Repository(path); r != nil && r.Current().Loss.After != "" {
			next, loss := *r, r.Current().Loss
			next.Accepted = loss.After
			changed[path], says = next, append(says, schedule.DescribeLoss(r.Volume, loss))
		}
	}
	return changed, says
}

// acceptRetention includes the volumes that are backed up together with those in paths.
func acceptRetention(v *store.View, paths []string) (changed map[string]store.Repository, says []string) {
	changed = map[string]store.Repository{}
	named := func(path string) bool { return slices.Contains(paths, path) }
	for _, s := range v.Services() {
		for _, t := range schedule.Tightenings(v, s, time.Now()) {
			if next := *t.Repository; named(next.Path) || slices.ContainsFunc(strings.Fields(next.Newest.Group), named) {
				next.Newest.Keep = store.Retention{Rules: t.Next}
				changed[next.Path], says = next, append(says, fmt.Sprintf("the retention of volume %s changes from %q to %q now", next.Volume, t.Rules, t.Next))
			}
		}
	}
	return changed, says
}
