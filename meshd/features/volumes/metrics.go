package volumes

import (
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/orchestrator/store"
)

type metrics struct{ problems, operations *metric.Desc }

func newMetrics() metrics {
	return metrics{
		problems:   ProblemsMetric(),
		operations: metric.Gauge("volume_operations", "Moves, backups, restores and imports that have not ended.", "action", "phase"),
	}
}

// ProblemsMetric declares the metric that this feature shares with backups.
func ProblemsMetric() *metric.Desc {
	return metric.Gauge("volume_problems",
		"Backups and operations of the service's volumes that need attention; absent if none does.", "service", "kind")
}

// CountFailures sends the values of ProblemsMetric.
func CountFailures(s metric.Sink, m *metric.Desc, all []Failure) {
	counts := map[[2]string]int{}
	for _, f := range all {
		counts[[2]string{f.Service, f.Reason}]++
	}
	for labels, n := range counts {
		s.Value(m, float64(n), labels[:]...)
	}
}

// Collect implements feature.Metrics.
func (m metrics) Collect(s metric.Sink, v *store.View) {
	CountFailures(s, m.problems, failures(&check.Case{View: v, Now: time.Now()}))
	counts := map[[2]string]int{}
	for _, op := range v.VolumeOps() {
		if !op.Ended() {
			counts[[2]string{string(op.Action), string(op.Phase)}]++
		}
	}
	for labels, n := range counts {
		s.Value(m.operations, float64(n), labels[:]...)
	}
}
