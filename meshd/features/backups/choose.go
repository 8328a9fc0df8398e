package backups

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// suspicion is how long after a volume has started anew a restore asks which data it should bring back.
const suspicion = 30 * 24 * time.Hour

// lister returns the backups in a repository, the oldest first.
type lister func(ctx context.Context, path string) ([]target.Backup, error)

// restoreQuery is what a user wants to restore. All fields but Volume are optional.
type restoreQuery struct {
	Volume string
	// At selects the newest backup up to a time, ID one by the beginning of its ID, and From those of a hostname.
	At       time.Time
	ID, From string
	// To is the ID of the node that gets the data.
	To string
	// As restores the volume alone, under this name.
	As string
}

// lineagesOf returns those of the copies of a volume that services own.
func lineagesOf(v *store.View, name string) (out []string) {
	for _, c := range v.VolumesNamed(name) {
		if len(c.Services) > 0 && !c.Released {
			out = append(out, c.Lineage())
		}
	}
	return out
}

// chooseBackups returns the backup that a request means, followed by those of the other volumes from the same moment. repos are those
// of the requested volume, and owned is the result of lineagesOf.
func chooseBackups(ctx context.Context, list lister, repos []*store.Repository, q restoreQuery, owned ...string) ([]target.Backup, error) {
	var found []target.Backup
	lists := map[string][]target.Backup{}
	for _, r := range repos {
		if q.From != "" && q.From != r.Hostname {
			continue
		}
		all, err := list(ctx, r.Path)
		if err != nil {
			return nil, err
		}
		lists[r.Path] = all
		if own := ofLineages(all, owned...); q.ID == "" && len(q.matches(own)) > 0 {
			all = own
		}
		for _, b := range q.matches(all) {
			b.Service = r.Service // it may have a new name
			found = append(found, b)
		}
	}
	if q.ID == "" {
		found = withoutReplicas(found, owned)
	}
	b, err := q.only(found)
	// Data that a restore has brought back may be older than all of its remaining backups.
	restored := slices.Contains(owned, b.Lineage) &&
		slices.ContainsFunc(repos, func(r *store.Repository) bool { return r.Restored.Lineage == b.Lineage })
	if err == nil && q.ID == "" && !restored {
		err = q.checkNewest(lists[b.Repository], b)
	}
	group := []target.Backup{b}
	if err == nil && q.As == "" {
		group, err = withGroup(ctx, list, b)
	}
	if err == nil && q.ID == "" {
		err = checkSizes(group)
	}
	return group, err
}

// withoutReplicas removes the backups of the copies that further replicas had on their nodes, if the data of the single replica has one.
func withoutReplicas(found []target.Backup, owned []string) []target.Backup {
	if !slices.ContainsFunc(ofLineages(found, owned...), func(b target.Backup) bool { return b.Hostname == "" }) {
		return found
	}
	return slices.DeleteFunc(found, func(b target.Backup) bool { return b.Hostname != "" && !slices.Contains(owned, b.Lineage) })
}

// checkSizes returns an error if one of the backups is probably of a volume that was emptied.
func checkSizes(group []target.Backup) error {
	for _, b := range group {
		if schedule.Shrunk(b.VolumeBackup) {
			return conflict(`%s: run "meshctl volume restore %s" with --id %.8s for the earlier data, or with --id %.8s for the later`,
				schedule.DescribeLoss(b.Volume, b.Loss), b.Volume, b.Loss.Before, b.ID)
		}
	}
	return nil
}

// matches returns the backups of one repository that have the requested ID, or else the newest up to the requested time.
func (q restoreQuery) matches(all []target.Backup) []target.Backup {
	some := slices.DeleteFunc(slices.Clone(all), func(b target.Backup) bool {
		return !strings.HasPrefix(b.ID, q.ID) || !q.At.IsZero() && b.Time.After(q.At)
	})
	if newest, ok := target.Newest(some); ok && q.ID == "" {
		return []target.Backup{newest}
	}
	return some
}

// only returns the newest of the candidates if they are all of the same data.
func (q restoreQuery) only(found []target.Backup) (target.Backup, error) {
	hint := fmt.Sprintf(`"meshctl volume backups %s" lists the backups`, q.Volume)
	if len(found) == 0 && q.At.IsZero() && q.ID+q.From == "" {
		return target.Backup{}, errdefs.ErrNotFound.WithMessage(fmt.Sprintf(`volume %s has no backup; "meshctl volume backups" lists those that have one`, q.Volume))
	} else if len(found) == 0 {
		return target.Backup{}, errdefs.ErrNotFound.WithMessage(fmt.Sprintf("volume %s has no such backup; %s", q.Volume, hint))
	}
	newest := slices.MaxFunc(found, func(a, b target.Backup) int { return a.Time.Compare(b.Time) })
	for _, b := range found {
		switch {
		case b.ID == newest.ID:
		case q.ID != "":
			return newest, conflict("the IDs of several backups begin with %q; %s", q.ID, hint)
		case b.Hostname != newest.Hostname && b.Hostname != "" && newest.Hostname != "":
			return newest, conflict("volume %s has backups of several nodes: choose with --from or --id; %s", q.Volume, hint)
		case b.Lineage != newest.Lineage || b.Hostname != newest.Hostname && b.Service == newest.Service:
			return newest, conflict("there are backups of several volumes with the name %s: choose with --id; %s", q.Volume, hint)
		}
	}
	return newest, nil
}

// checkNewest returns an error if the newest backup is probably of an empty volume that has replaced a lost one.
func (q restoreQuery) checkNewest(all []target.Backup, newest target.Backup) error {
	first := slices.IndexFunc(all, func(b target.Backup) bool { return b.Lineage == newest.Lineage })
	// The volume may have been empty several times in a row.
	var earlier target.Backup
	seen := map[string]bool{}
	for _, b := range slices.Backward(all[:first]) {
		if !seen[b.Lineage] && !schedule.Shrunk(b.VolumeBackup) {
			if seen[b.Lineage] = true; earlier.ID == "" || b.Size > 2*earlier.Size {
				earlier = b
			}
		}
	}
	if earlier.ID == "" || newest.Size > earlier.Size && (!q.At.IsZero() || time.Since(all[first].Time) > suspicion) {
		return nil
	}
	return conflict("volume %s was replaced by an empty or different one after %s: add --id %.8s for the last backup of the earlier data, or --id %.8s for the newest",
		newest.Volume, earlier.Time.Format(time.RFC3339), earlier.ID, newest.ID)
}

// withGroup returns b and the backups that were made with it.
func withGroup(ctx context.Context, list lister, b target.Backup) ([]target.Backup, error) {
	group := []target.Backup{b}
	for path := range strings.FieldsSeq(b.Group) {
		if path == b.Repository {
			continue
		}
		all, err := list(ctx, path)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all, func(o target.Backup) bool { return o.Time.Equal(b.Time) })
		if i < 0 {
			return nil, conflict("backup %.8s is incomplete, because %s has none from the same moment: choose another with --at or --id, or add --as %s to restore this volume alone",
				b.ID, path, b.Volume)
		}
		group = append(group, all[i])
	}
	return group, nil
}
