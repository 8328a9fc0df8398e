package proxy

import (
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/measure"
)

// docs/metrics.md is generated from these declarations.
var (
	requestsDesc = routeDesc("requests_total", "Requests by the first digit of the response's status.", "code")
	durationDesc = routeDesc("request_duration_seconds", "Time from the headers of a request to the end of its response.")
	bytesDesc    = routeDesc("response_bytes_total", "Bytes of responses, without headers.")
	retriesDesc  = routeDesc("retries_total", "Requests that were sent to another task.")
	activeDesc   = routeDesc("requests_active", "Requests that have no complete response yet.")
	waitingDesc  = routeDesc("requests_waiting", "Requests that wait for a task.")
	tasksDesc    = routeDesc("tasks", "Tasks that take requests.")

	limitDesc   = newDesc("over_limit_total", "Connections and requests that a limit of the proxy has affected.", "limit")
	expiryDesc  = newDesc("certificate_expiry_timestamp_seconds", "When the certificate of a host expires.", "host")
	warningDesc = newDesc("certificate_warning_timestamp_seconds", "From when the certificate of a host is about to expire.", "host")
)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("meshd_http_"+name, help, labels, nil)
}

func routeDesc(name, help string, labels ...string) *prometheus.Desc {
	return newDesc(name, help, append([]string{"service", "route"}, labels...)...)
}

// metricsHandler serves the metrics, which meshd adds to its own.
func (p *Proxy) metricsHandler() http.Handler {
	all := measure.Gatherer(func(out chan<- prometheus.Metric) {
		v := p.view.Load()
		p.figures.Collect(out, time.Now())
		for _, t := range v.targets {
			t.collect(out)
		}
		collectLimits(out, p.limits.Read())
		collectExpiries(out, p.status(v, v.table.Places()))
	})
	return promhttp.HandlerFor(all, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, DisableCompression: true})
}

func (t *target) collect(out chan<- prometheus.Metric) {
	s := t.stats
	send := func(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, kind, value, append([]string{t.service.Name, t.Name}, labels...)...)
	}
	for class := 1; class < classes; class++ {
		send(requestsDesc, prometheus.CounterValue, float64(s.classes[class].Load()), strconv.Itoa(class)+"xx")
	}
	count, buckets := uint64(0), make(map[float64]uint64, len(bounds))
	for i, bound := range bounds {
		count += s.durations[i].Load()
		buckets[bound.Seconds()] = count
	}
	count += s.durations[len(bounds)].Load()
	out <- prometheus.MustNewConstHistogram(durationDesc, count, time.Duration(s.nanos.Load()).Seconds(), buckets, t.service.Name, t.Name)
	send(bytesDesc, prometheus.CounterValue, float64(s.bytes.Load()))
	send(retriesDesc, prometheus.CounterValue, float64(s.retries.Load()))
	send(activeDesc, prometheus.GaugeValue, float64(s.active.Load()))
	send(waitingDesc, prometheus.GaugeValue, float64(s.waiting.Load()))
	send(tasksDesc, prometheus.GaugeValue, float64(len(t.backends)))
}

func collectLimits(out chan<- prometheus.Metric, all []overlimit.Status) {
	for limit, total := range overlimit.Totals(all, true) {
		out <- prometheus.MustNewConstMetric(limitDesc, prometheus.CounterValue, float64(total), string(limit))
	}
}

func collectExpiries(out chan<- prometheus.Metric, s routing.Status) {
	hosts := map[string]routing.Validity{} // a host can have several routes
	for _, r := range s.ByExpiry() {
		hosts[r.Host] = r.Validity
	}
	for host, v := range hosts {
		out <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(v.NotAfter.Unix()), host)
		out <- prometheus.MustNewConstMetric(warningDesc, prometheus.GaugeValue, float64(v.WarnAt().Unix()), host)
	}
}
