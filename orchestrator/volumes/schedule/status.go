package schedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// The pause after a failure doubles from minRetry to maxRetry, since each attempt may pause the task.
	minRetry, maxRetry = time.Minute, 6 * time.Hour
	// A backup is overdue if it is late by one interval, within these bounds.
	minGrace, maxGrace = 10 * time.Minute, 6 * time.Hour
)

// Due returns when the next backup into a repository should start. One backup makes up for all that were missed.
func (s Settings) Due(r store.Repository, now time.Time) time.Time {
	last := r.Backup.At
	if last.IsZero() {
		last = r.Newest.Time
	}
	switch {
	case last.After(now.Add(time.Hour)): // a clock was wrong
		return now
	case r.Backup.Error != "":
		first := r.CreatedAt
		if r.Newest.ID != "" {
			first = s.Next(r.Newest.Time)
		}
		return control.Earlier(s.Next(last), later(first, last.Add(min(max(last.Sub(first), minRetry), maxRetry))))
	case r.Newest.ID == "":
		return later(now, last.Add(minRetry))
	}
	return s.Next(last)
}

// deadline returns when the backup after the newest one should be complete. None was expected before since.
func (s Settings) deadline(newest, since time.Time) time.Time {
	if !newest.IsZero() {
		since = later(since, s.Next(newest))
	}
	next := s.Next(since)
	return since.Add(min(max(s.Next(next).Sub(next), minGrace), maxGrace))
}

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// Obstacle says why a set cannot be backed up now, or returns "" if it can.
func (s Set) Obstacle(v *store.View) string {
	switch n := v.Node(s.NodeID); {
	case !HasTarget(v):
		return NoTarget
	case n == nil:
		return "node " + s.Copies[0].Hostname + " was removed"
	case !placement.Reached(n):
		return "node " + n.Hostname() + " is down"
	}
	if i := slices.IndexFunc(s.Copies, func(c *store.Volume) bool { return c.Missing }); i >= 0 {
		return volumes.Loss(s.Copies[i])
	}
	return ""
}

// Status is the state of the regular backups of a volume.
type Status struct {
	// NodeID and Hostname are those of the node with the volume.
	Service, Volume, NodeID, Hostname, Repository string
	// Newest is the time of the newest backup, or zero if there is none.
	Newest time.Time
	// Failed is why the last attempt failed, or why none can be made.
	Failed string
	// Overdue is set after Deadline, which is zero without a valid schedule.
	Overdue  bool
	Deadline time.Time
	// Waits says what the next backup waits for, if that is known.
	Waits string
}

// Problem describes a failed or overdue backup, or returns "" if all is well.
func (s Status) Problem() string {
	subject := fmt.Sprintf("the backup of volume %s of service %s", s.Volume, s.Service)
	switch {
	case s.Failed != "":
		return subject + " has failed: " + s.Failed
	case s.Overdue && s.Waits != "":
		return subject + " is overdue: " + s.Waits
	case s.Overdue:
		return subject + " is overdue"
	}
	return ""
}

// Statuses returns the status of each volume that has a schedule.
func Statuses(v *store.View, now time.Time) (out []Status) {
	for _, s := range v.Services() {
		out = append(out, StatusesOf(v, s, now)...)
	}
	return out
}

// StatusesOf is like Statuses, for one service.
func StatusesOf(v *store.View, s *store.Service, now time.Time) (out []Status) {
	if !Scheduled(v, s) {
		return nil
	}
	seen := map[string]bool{}
	for _, set := range RegularSets(v, s) {
		for _, c := range set.Copies {
			if status := statusOf(v, s, set, c, now); !seen[status.Repository] {
				seen[status.Repository] = true
				out = append(out, status)
			}
		}
	}
	if Daily(v, s) { // data on a share pins nothing
		return out
	}
	return append(out, unreachable(v, s)...)
}

func statusOf(v *store.View, s *store.Service, set Set, c *store.Volume, now time.Time) Status {
	r := RepositoryOf(v, set.Service, c)
	out := Status{Service: set.Service, Volume: c.Name, NodeID: c.NodeID, Hostname: c.Hostname, Repository: r.Path, Newest: r.Newest.Time, Failed: r.Backup.Error, Waits: set.Obstacle(v)}
	settings, err := SettingsOf(LabelsOf(v, s))
	switch {
	case err != nil: // earlier versions accepted any value
		out.Failed = err.Error()
		return out
	case !HasTarget(v):
		out.Failed = NoTarget
	case out.Waits == "" && set.Starting():
		out.Waits = "the task is not healthy"
	}
	since := s.CreatedAt
	if out.Newest.IsZero() {
		since = later(s.UpdatedAt, c.CreatedAt) // the label or the volume may be new
	}
	if out.Newest.IsZero() && Daily(v, s) {
		since = later(since, v.Cluster().UpdatedAt) // or the target
	}
	out.Deadline = settings.deadline(out.Newest, since)
	out.Overdue = now.After(out.Deadline)
	return out
}

// unreachable returns a failure for each volume of a running or sleeping task that is in no set, although the spec gave no reason for a warning.
func unreachable(v *store.View, s *store.Service) (out []Status) {
	seen := map[string]bool{}
	for _, t := range v.TasksOfService(s.ID) {
		n, spec := v.Node(t.NodeID), v.Spec(s.ID, t.SpecVersion)
		if n == nil || spec == nil || !tasklife.Serves(t) && (!t.Dormant || t.Status.State != swarm.TaskStateReady) {
			continue
		}
		for _, name := range expand(covered(s, &spec.Template), s, t.Slot, n) {
			if c := v.Volume(name, n.ID); c != nil && c.Remote && !seen[name] {
				seen[name] = true
				out = append(out, Status{Service: s.Spec.Name, Volume: name, NodeID: n.ID, Hostname: n.Hostname(), Failed: notOnDisk})
			}
		}
	}
	return out
}
