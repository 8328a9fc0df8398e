package deploy

import (
	"maps"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// updateJob sets the job status of next, which replaces old. If next is a job, every change starts a new
// run. A job with a schedule is the exception. It runs before its time only after an update with --force.
// old is nil for a new service.
func updateJob(next, old *store.Service, now time.Time) error {
	next.JobStatus, next.Schedule = nil, nil
	if !tasklife.IsJob(next.Spec.Mode) {
		return nil
	}
	plan, err := cron.Of(next.Spec.Labels)
	if err != nil {
		return errdefs.ErrInvalidArgument.WithMessage(err.Error())
	}
	var status swarm.JobStatus
	if old != nil && old.JobStatus != nil {
		status = *old.JobStatus
	}
	if plan != nil {
		next.Schedule = &store.Schedule{Since: now}
		if old != nil && old.Schedule != nil && sameSchedule(old.Spec.Labels, next.Spec.Labels) {
			next.Schedule = old.Schedule
		}
	}
	forced := old != nil && old.Spec.TaskTemplate.ForceUpdate != next.Spec.TaskTemplate.ForceUpdate
	if plan == nil || forced {
		if old != nil && !status.LastExecution.IsZero() {
			status.JobIteration.Index++
		}
		status.LastExecution = now
	}
	next.JobStatus = &status
	return nil
}

// sameSchedule reports whether the labels for schedules are the same in a and b.
func sameSchedule(a, b map[string]string) bool {
	other := func(k, _ string) bool { return k != label.Schedule && !strings.HasPrefix(k, label.Schedule+".") }
	a, b = maps.Clone(a), maps.Clone(b)
	maps.DeleteFunc(a, other)
	maps.DeleteFunc(b, other)
	return maps.Equal(a, b)
}
