package backups

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/vault"
)

// suspicion is how long after a volume has started anew a restore asks which data it should bring back.
const suspicion = 30 * 24 * time.Hour

// Lister returns the backups in a repository, the oldest first.
type Lister func(ctx context.Context, path string) ([]vault.Backup, error)

// Request is what a user wants to restore. All fields but Volume are optional.
type Request struct {
	Volume string
	// At selects the newest backup up to a time, ID one by the beginning of its ID, and From those of a hostname.
	At       time.Time
	ID, From string
	// To is the ID of the node that gets the data.
	To string
	// As restores the volume alone, under this name.
	As string
}

// Choose returns the backup that a request means, followed by those of the other volumes from the same moment. repositories are those
// of the requested volume.
func Choose(ctx context.Context, list Lister, repositories []*store.Repository, q Request) ([]vault.Backup, error) {
	var found []vault.Backup
	lists := map[string][]vault.Backup{}
	for _, r := range repositories {
		if q.From != "" && q.From != r.Hostname {
			continue
		}
		all, err := list(ctx, r.Path)
		if err != nil {
			return nil, err
		}
		lists[r.Path] = all
		for _, b := range q.matches(all) {
			b.Service = r.Service // it may have a new name
			found = append(found, b)
		}
	}
	b, err := q.only(found)
	if err == nil && q.At.IsZero() && q.ID == "" {
		err = checkNewest(lists[b.Repository], b)
	}
	if err != nil || q.As != "" {
		return []vault.Backup{b}, err
	}
	return withGroup(ctx, list, b)
}

// matches returns the backups of one repository that have the requested ID, or else the newest up to the requested time.
func (q Request) matches(all []vault.Backup) []vault.Backup {
	some := slices.DeleteFunc(slices.Clone(all), func(b vault.Backup) bool {
		return !strings.HasPrefix(b.ID, q.ID) || !q.At.IsZero() && b.Time.After(q.At)
	})
	if newest, ok := vault.Newest(some); ok && q.ID == "" {
		return []vault.Backup{newest}
	}
	return some
}

// only returns the newest of the candidates if they are all of the same data.
func (q Request) only(found []vault.Backup) (vault.Backup, error) {
	hint := fmt.Sprintf(`"meshctl volume backups %s" lists the backups`, q.Volume)
	if len(found) == 0 && q.At.IsZero() && q.ID+q.From == "" {
		return vault.Backup{}, errdefs.ErrNotFound.WithMessage(fmt.Sprintf(`volume %s has no backup; "meshctl volume backups" lists those that have one`, q.Volume))
	} else if len(found) == 0 {
		return vault.Backup{}, errdefs.ErrNotFound.WithMessage(fmt.Sprintf("volume %s has no such backup; %s", q.Volume, hint))
	}
	newest := slices.MaxFunc(found, func(a, b vault.Backup) int { return a.Time.Compare(b.Time) })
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
func checkNewest(all []vault.Backup, newest vault.Backup) error {
	first := slices.IndexFunc(all, func(b vault.Backup) bool { return b.Lineage == newest.Lineage })
	if first == 0 || newest.Size > all[first-1].Size && time.Since(all[first].Time) > suspicion {
		return nil
	}
	return conflict("volume %s was replaced by an empty or different one after %s: add --id %.8s for the last backup of the earlier data, or --id %.8s for the newest",
		newest.Volume, all[first-1].Time.Format(time.RFC3339), all[first-1].ID, newest.ID)
}

// withGroup returns b and the backups that were made with it.
func withGroup(ctx context.Context, list Lister, b vault.Backup) ([]vault.Backup, error) {
	group := []vault.Backup{b}
	for path := range strings.FieldsSeq(b.Group) {
		if path == b.Repository {
			continue
		}
		all, err := list(ctx, path)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all, func(o vault.Backup) bool { return o.Time.Equal(b.Time) })
		if i < 0 {
			return nil, conflict("backup %.8s is incomplete, because %s has none from the same moment: choose another with --at or --id, or add --as %s to restore this volume alone",
				b.ID, path, b.Volume)
		}
		group = append(group, all[i])
	}
	return group, nil
}
