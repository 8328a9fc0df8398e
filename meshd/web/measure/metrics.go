package measure

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// bucketsPerSeries thins out the buckets for Prometheus, where each is a series.
const bucketsPerSeries = 3

// escaper escapes a label's value. Prometheus refuses the further escapes of %q.
var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// WriteMetrics writes the table in Prometheus format.
func (t *Table) WriteMetrics(w io.Writer, now time.Time) {
	const count, latency = "meshd_requests_total", "meshd_request_latency_seconds"
	all := t.snapshot(now)
	fmt.Fprintf(w, "# HELP %s Requests to a service from a caller or by host name, by result.\n# TYPE %[1]s counter\n", count)
	for k, s := range all {
		for r, name := range [results]string{Succeeded: "succeeded", Failed: "failed", Shed: "shed", Canceled: "canceled"} {
			fmt.Fprintf(w, "%s{%s,result=%q} %d\n", count, k.labels(), name, s.Results[r])
		}
	}
	fmt.Fprintf(w, "# HELP %s Time from the headers of a request to those of its response.\n# TYPE %[1]s histogram\n", latency)
	for k, s := range all {
		if k.Estimated {
			continue
		}
		labels := k.labels()
		for i := 0; i < len(bounds); i += bucketsPerSeries {
			fmt.Fprintf(w, "%s_bucket{%s,le=\"%g\"} %d\n", latency, labels, boundSeconds(i), total(s.Buckets[:i+1]))
		}
		fmt.Fprintf(w, "%s_bucket{%s,le=\"+Inf\"} %d\n%[1]s_count{%[2]s} %[3]d\n", latency, labels, total(s.Buckets[:]))
		fmt.Fprintf(w, "%s_sum{%s} %g\n", latency, labels, s.seconds)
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

func (k Key) labels() string {
	labels := fmt.Sprintf(`service=%q,caller=%q,host=%q,path="%s"`, k.Service, k.Caller, k.Host, escaper.Replace(k.Path))
	if k.Estimated {
		labels += `,estimated="true"`
	}
	return labels
}
