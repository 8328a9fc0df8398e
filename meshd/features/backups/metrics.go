package backups

import (
	"time"

	"github.com/meshd/meshd/meshd/check"
	volumesfeature "github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

type metrics struct{ written, interval, volumes, problems *metric.Desc }

func newMetrics() metrics {
	return metrics{
		written: metric.Gauge("backup_last_success_timestamp_seconds",
			"When the last regular backup was written; 0 if there is none yet.", "schedule"),
		interval: metric.Gauge("backup_interval_seconds", "Time between two regular backups.", "schedule"),
		volumes: metric.Gauge("volume_backup_last_success_timestamp_seconds",
			"The oldest among the newest backups of the service's volumes; 0 if one has none yet.", "service"),
		problems: volumesfeature.ProblemsMetric(),
	}
}

// Collect implements feature.Metrics. It has no series for single volumes, of which a service may have thousands.
func (m metrics) Collect(s metric.Sink, v *store.View) {
	if c := v.Cluster(); c != nil {
		for _, b := range c.Backups {
			s.Value(m.written, float64(max(b.Last.Written.Unix(), 0)), b.ID)
			s.Value(m.interval, b.Every.Seconds(), b.ID)
		}
	}
	now, oldest := time.Now(), map[string]time.Time{}
	for _, b := range schedule.Statuses(v, now) {
		if at, ok := oldest[b.Service]; !ok || b.Newest.Before(at) {
			oldest[b.Service] = b.Newest
		}
	}
	for service, at := range oldest {
		s.Value(m.volumes, float64(max(at.Unix(), 0)), service)
	}
	volumesfeature.CountFailures(s, m.problems, volumesfeature.BackupFailures(&check.Case{View: v, Now: now}))
}
