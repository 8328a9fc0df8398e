package volumes

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/backups/retention"
	"github.com/meshd/meshd/orchestrator/volumes/backups/schedule"
)

// acceptChange accepts that a volume has shrunk, or applies a stricter retention. It returns a sentence for each change.
func acceptChange(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req report.AcceptChange
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	if req.Size == req.Retention || r.PathValue("id") == "" {
		return fault.Invalid("name a volume, and either --size or --retention")
	}
	paths, err := pathsNamed(c, r.PathValue("id"))
	if err != nil {
		return err
	}
	plan, nothing := acceptSize, "has not shrunk"
	if req.Retention {
		plan, nothing = acceptRetention, "waits for no stricter retention"
	}
	var changed map[string]store.Repository
	var says []string
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		if changed, says = plan(tx.View, paths); len(says) == 0 {
			return fault.New(http.StatusConflict, "nothing to accept: volume %s %s", r.PathValue("id"), nothing)
		} else if req.DryRun {
			changed = nil
		}
		for _, next := range changed {
			tx.Update(&next)
		}
		return nil
	})
	for path, next := range changed {
		if err == nil && req.Retention {
			err = c.Vault().Expire(r.Context(), path, retention.PolicyOf(next.Newest.Keep))
		}
	}
	if err == nil {
		wire.ReplyList(w, says)
	}
	return err
}

func acceptSize(v *store.View, paths []string) (changed map[string]store.Repository, says []string) {
	changed = map[string]store.Repository{}
	for _, path := range paths {
		if r := v.Repository(path); r != nil && r.Current().Loss.After != "" {
			next, loss := *r, r.Current().Loss
			next.Accepted = loss.After
			changed[path], says = next, append(says, retention.DescribeLoss(r.Volume, loss))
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
