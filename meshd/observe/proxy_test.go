package observe

import (
	"context"
	"os"
	"reflect"
	"strings"
	"testing"
)

// One scrape has the metrics of the HTTP proxy, too, if there is one.
func TestMetricsOfTheProxy(t *testing.T) {
	const line = `meshd_http_requests_total{code="2xx",route="",service="shop"} 7`
	f := twoNodes()
	o := f.observer(t)
	if got := scrape(t, o.Metrics()); strings.Contains(got, "meshd_http") || !strings.Contains(got, "meshd_build_info") {
		t.Error("without a proxy:", got)
	}
	f.proxyErr = nil
	f.proxyText = `# HELP meshd_http_requests_total Requests.
# TYPE meshd_http_requests_total counter
meshd_http_requests_total{service="shop",route="",code="2xx"} 7
`
	if got := scrape(t, o.Metrics()); !strings.Contains(got, line) || !strings.Contains(got, "meshd_build_info") {
		t.Error("with a proxy:", got)
	}
}

func TestActivityOfTheProxy(t *testing.T) {
	const metrics = `# TYPE meshd_http_requests_total counter
meshd_http_requests_total{service="shop",route="",code="2xx"} 7
meshd_http_requests_total{service="shop",route="",code="4xx"} 1
meshd_http_requests_total{service="shop",route="",code="5xx"} 2
meshd_http_requests_total{service="idle",route="",code="2xx"} 0
# TYPE meshd_http_requests_active gauge
meshd_http_requests_active{service="shop",route="chat"} 3
# TYPE meshd_http_retries_total counter
meshd_http_retries_total{service="shop",route=""} 100
`
	for failure, want := range map[error]map[string]Requests{
		nil:                      {"shop/": {Service: "shop", Total: 10, Failed: 2}, "shop/chat": {Service: "shop", Active: 3}},
		os.ErrNotExist:           {},
		context.DeadlineExceeded: nil,
	} {
		f := twoNodes()
		f.engineDirs, f.proxyText, f.proxyErr = []string{"", t.TempDir()}, metrics, failure
		if a, err := f.observer(t).Activity(t.Context()); err != nil || !reflect.DeepEqual(a.Routes, want) {
			t.Errorf("the proxy returns %v: got %#v, %v, want %#v", failure, a.Routes, err, want)
		}
	}
}
