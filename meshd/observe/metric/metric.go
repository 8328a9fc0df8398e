// Package metric declares metrics, and sends their values to Prometheus during a scrape.
package metric

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshd/meshd/orchestrator/stats/histogram"
)

// Desc declares a metric. docs/metrics.md is generated from these declarations.
type Desc struct {
	Name, Help string
	Labels     []string
	// Kind is prometheus.UntypedValue for a histogram.
	Kind prometheus.ValueType
	desc *prometheus.Desc
}

func newMetric(kind prometheus.ValueType, name, help string, labels []string) *Desc {
	name = "meshd_" + name
	return &Desc{Name: name, Help: help, Labels: labels, Kind: kind, desc: prometheus.NewDesc(name, help, labels, nil)}
}

// Gauge declares a gauge. Its name gets the prefix "meshd_".
func Gauge(name, help string, labels ...string) *Desc {
	return newMetric(prometheus.GaugeValue, name, help, labels)
}

// Counter declares a counter. Its name gets the prefix "meshd_".
func Counter(name, help string, labels ...string) *Desc {
	return newMetric(prometheus.CounterValue, name, help, labels)
}

// Histogram declares a histogram. Its name gets the prefix "meshd_".
func Histogram(name, help string, labels ...string) *Desc {
	return newMetric(prometheus.UntypedValue, name, help, labels)
}

// Bool returns 1 for true and 0 for false.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Sink sends metrics to Prometheus.
type Sink struct{ Out chan<- prometheus.Metric }

// Value sends a gauge or a counter.
func (s Sink) Value(m *Desc, v float64, labels ...string) {
	s.Out <- prometheus.MustNewConstMetric(m.desc, m.Kind, v, labels...)
}

// Count is like Value for an integer.
func (s Sink) Count(m *Desc, n uint64, labels ...string) { s.Value(m, float64(n), labels...) }

// Histogram sends a histogram of durations, in seconds.
func (s Sink) Histogram(m *Desc, h histogram.Snapshot, labels ...string) {
	buckets := make(map[float64]uint64, len(h.Buckets))
	for bound, n := range h.Buckets {
		buckets[bound.Seconds()] = n
	}
	s.Out <- prometheus.MustNewConstHistogram(m.desc, h.Count, h.Sum.Seconds(), buckets, labels...)
}
