package proxy

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/meshd/web/measure"
	"github.com/meshd/meshd/meshd/web/route"
	"github.com/meshd/meshd/test/support/generated"
)

// The reference is made from the metrics of one route with a certificate and a request.
func TestReferenceIsCurrent(t *testing.T) {
	var text strings.Builder
	var figures measure.Table
	now := time.Now()
	figures.Record(now, measure.Key{Service: "web"}, measure.Succeeded, time.Millisecond)
	figures.WriteMetrics(&text, now)
	v := &view{targets: map[string]*target{"web": {Route: &route.Route{}, stats: &stats{}}}}
	if err := v.metrics(&text); err != nil {
		t.Fatal(err)
	}
	limitMetrics(&text, nil)
	expiryMetrics(&text, web.Status{Routes: []web.Route{{Validity: web.Validity{NotAfter: now}}}})

	families := regexp.MustCompile(`# HELP (\w+) (.*)\n# TYPE \w+ (\w+)\n\w+\{(.*)\}`).FindAllStringSubmatch(text.String(), -1)
	if want := strings.Count(text.String(), "# TYPE"); len(families) != want {
		t.Fatalf("%d of %d metrics have a help text and a series:\n%s", len(families), want, &text)
	}
	table, label := generated.MetricsHeader(), regexp.MustCompile(`(\w+)="`)
	for _, f := range families {
		var labels []string
		for _, l := range label.FindAllStringSubmatch(f[4], -1) {
			if l[1] != "le" {
				labels = append(labels, l[1])
			}
		}
		table += generated.MetricRow(f[1], f[3], labels, f[2])
	}
	generated.Section(t, "../../../docs/metrics.md", "meshd/web/proxy", table)
}
