package observe

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// proxyTime is how long the HTTP proxy may take to answer a scrape.
const proxyTime = 2 * time.Second

// proxied adds the metrics of the node's HTTP proxy, which is a process of its own. It implements prometheus.Gatherer.
type proxied struct{ proxy Proxy }

// Gather implements prometheus.Gatherer.
func (p proxied) Gather() ([]*dto.MetricFamily, error) { return p.gather("") }

// gather returns the metrics whose names begin with prefix. It does not parse the other lines, of which each route has dozens.
func (p proxied) gather(prefix string) ([]*dto.MetricFamily, error) {
	ctx, cancel := context.WithTimeout(context.Background(), proxyTime)
	defer cancel()
	text, err := p.proxy.Metrics(ctx)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil // no service asks for it
	}
	if err != nil {
		return nil, err
	}
	var wanted bytes.Buffer
	for line := range bytes.Lines(text) {
		if bytes.HasPrefix(bytes.TrimPrefix(line, []byte("# TYPE ")), []byte(prefix)) {
			wanted.Write(line)
		}
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(&wanted)
	return slices.SortedFunc(maps.Values(families), func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) }), err
}

// Requests counts the requests of one route since the proxy started.
type Requests struct {
	Service string
	// Failed is the part of Total with a status of 500 or more.
	Total, Failed uint64
	Active        int
}

// requests returns the counters of the routes that have had a request, or nil if the proxy does not respond.
func (p proxied) requests() map[string]Requests {
	const total, active = "meshd_http_requests_total", "meshd_http_requests_active"
	families, err := p.gather("meshd_http_requests_")
	if err != nil {
		return nil
	}
	out := map[string]Requests{}
	for _, f := range families {
		if f.GetName() != total && f.GetName() != active {
			continue
		}
		for _, m := range f.GetMetric() {
			labels := map[string]string{}
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			key, count := labels["service"]+"/"+labels["route"], uint64(m.GetCounter().GetValue())
			r := out[key]
			r.Service = labels["service"]
			r.Total += count
			r.Active += int(m.GetGauge().GetValue())
			if labels["code"] == "5xx" {
				r.Failed += count
			}
			if r.Total > 0 || r.Active > 0 {
				out[key] = r
			}
		}
	}
	return out
}
