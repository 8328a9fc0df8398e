package measure

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// bucketsPerSeries thins out the buckets for Prometheus, where each is a series.
const bucketsPerSeries = 3

const countName, countHelp = "meshd_requests_total", "Requests to a service from a caller or by host name, by result."

var (
	countLabels   = []string{"service", "caller", "host", "path", "result"}
	countDesc     = prometheus.NewDesc(countName, countHelp, countLabels, nil)
	estimatedDesc = prometheus.NewDesc(countName, countHelp, countLabels, prometheus.Labels{"estimated": "true"})
	latencyDesc   = prometheus.NewDesc(
		"meshd_request_latency_seconds", "Time from the headers of a request to those of its response.", countLabels[:4], nil)
)

// Gatherer returns the metrics that collect sends. Unlike with prometheus.CollectorFunc, they may differ from call to call.
func Gatherer(collect func(chan<- prometheus.Metric)) prometheus.Gatherer {
	registry := prometheus.NewRegistry()
	registry.MustRegister(unchecked{collect})
	return registry
}

type unchecked struct{ prometheus.CollectorFunc }

func (unchecked) Describe(chan<- *prometheus.Desc) {}

// Collect sends the table's metrics.
func (t *Table) Collect(out chan<- prometheus.Metric, now time.Time) {
	for k, s := range t.snapshot(now) {
		desc := countDesc
		if k.Estimated {
			desc = estimatedDesc
		}
		for r, name := range [results]string{Succeeded: "succeeded", Failed: "failed", Shed: "shed", Canceled: "canceled"} {
			out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(s.Results[r]), k.Service, k.Caller, k.Host, k.Path, name)
		}
		if k.Estimated {
			continue
		}
		buckets := map[float64]uint64{}
		for i := 0; i < len(bounds); i += bucketsPerSeries {
			buckets[boundSeconds(i)] = total(s.Buckets[:i+1])
		}
		out <- prometheus.MustNewConstHistogram(latencyDesc, total(s.Buckets[:]), s.seconds, buckets, k.Service, k.Caller, k.Host, k.Path)
	}
}

// snapshot copies the totals, so that a slow scrape delays no request.
func (t *Table) snapshot(now time.Time) map[Key]totals {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(now)
	out := make(map[Key]totals, len(t.series))
	for k, s := range t.series {
		out[k] = s.totals
	}
	return out
}
