package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// rulesOf returns the retention that the labels of a service ask for.
func rulesOf(labels map[string]string) string {
	if !asks(labels) {
		return cmp.Or(labels[label.BackupKeep], All)
	}
	return cmp.Or(labels[label.BackupKeep], Default)
}

// RetentionOf returns the retention of a service's repository. s may be nil.
func RetentionOf(v *store.View, s *store.Service, r *store.Repository, now time.Time) store.Retention {
	if s == nil {
		return store.Retention{Rules: All}
	}
	last, rules := r.Newest.Keep, rulesOf(LabelsOf(v, s))
	if last.Rules == "" { // there is no backup, or an earlier version has made it
		if last.Rules = rules; r.Newest.ID != "" && s.PreviousSpec != nil && s.UpdatedAt.After(r.Newest.Time) {
			last.Rules = rulesOf(s.PreviousSpec.Labels)
		}
	}
	return Change(last, rules, later(s.UpdatedAt, r.CreatedAt), now)
}

// Tightening is a stricter retention that is not in force yet.
type Tightening struct {
	store.Retention
	Repository *store.Repository
}

func (t Tightening) String() string {
	return fmt.Sprintf("the retention of volume %s changes from %q to %q at %s, which can remove backups", t.Repository.Volume, t.Rules, t.Next, t.Due.Format(time.RFC3339))
}

// Advice says how to undo or confirm the change.
func (t Tightening) Advice(v *store.View) string {
	return fmt.Sprintf("to keep them, set the label %s=%s; to apply it now: meshctl volume accept --retention %s", label.BackupKeep, t.Rules, NameOf(v, t.Repository))
}

// NameOf returns the name that selects a repository in a command.
func NameOf(v *store.View, r *store.Repository) string {
	if len(v.RepositoriesOf(r.Volume)) > 1 {
		return r.Path
	}
	return r.Volume
}

// Tightenings returns those of the repositories that a service uses, or will use when its tasks have started.
func Tightenings(v *store.View, s *store.Service, now time.Time) (out []Tightening) {
	if rulesOf(LabelsOf(v, s)) == All {
		return nil
	}
	names := expand(covered(s, &s.Spec.TaskTemplate), s, 1, nil)
	for _, set := range SetsOf(v, s) {
		names = append(names, set.Names()...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		for _, r := range v.RepositoriesOf(name) {
			if keep := RetentionOf(v, s, r, now); keep.Next != "" && (r.Service == s.Spec.Name || orphaned(v, r)) {
				out = append(out, Tightening{keep, r})
			}
		}
	}
	return out
}

// orphaned reports whether the service of a repository is gone while its data exists, so that another service can take over both.
func orphaned(v *store.View, r *store.Repository) bool {
	return r.Service != "" && v.ServiceByName(r.Service) == nil &&
		slices.ContainsFunc(v.VolumesNamed(r.Volume), func(c *store.Volume) bool { return c.Lineage() == r.Newest.Lineage })
}
