package apitest

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/orchestrator/store"
)

// Checks returns the checks of the core and of all features that need only the store.
func Checks() []check.Check {
	return slices.DeleteFunc(meshd.Machine{}.Features().Checks(), func(c check.Check) bool { return c.Find == nil })
}

// Metrics returns what a feature reports about a store, in Prometheus' text format.
func Metrics(t testing.TB, f feature.Feature, s *store.Store) string {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		s.View(func(v *store.View) { f.Metrics.Collect(metric.Sink{Out: out}, v) })
	}))
	w := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	return w.Body.String()
}
