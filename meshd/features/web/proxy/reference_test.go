package proxy

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/test/support/generated"
)

// The reference is made from the metrics of one route with a certificate and a request.
func TestReferenceIsCurrent(t *testing.T) {
	var figures measure.Table
	now := time.Now()
	figures.Record(now, measure.Key{Service: "web"}, measure.Succeeded, time.Millisecond)
	families, err := measure.Gatherer(func(out chan<- prometheus.Metric) {
		figures.Collect(out, now)
		(&target{Route: &route.Route{}, stats: &stats{}}).collect(out)
		collectLimits(out, nil)
		collectExpiries(out, routing.Status{Routes: []routing.Route{{Validity: routing.Validity{NotAfter: now}}}})
	}).Gather()
	if err != nil {
		t.Fatal(err)
	}
	table := generated.MetricsHeader()
	for _, f := range families {
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		table += generated.MetricRow(f.GetName(), strings.ToLower(f.GetType().String()), labels, f.GetHelp())
	}
	generated.Section(t, "../../../../docs/metrics.md", "meshd/features/web/proxy", table)
}
