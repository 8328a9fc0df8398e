package responses

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestCountsByWayAndCaller(t *testing.T) {
	front := netip.MustParseAddr("10.0.1.3")
	port, vip := ipvs.Key{Port: 8080, Protocol: ipvs.TCP}, ipvs.Key{VNI: 7, VIP: netip.MustParseAddr("10.0.1.2")}
	waiting := []ebpf.Responses{
		{Key: port, Name: "front", Group: 1, Succeeded: 30, Failed: 1},
		{Key: port, Name: "front", Group: 2, Failed: 20, Rejected: 4},
		{Key: vip, Name: "app", Client: front, Succeeded: 5, Redirected: 2},
	}
	c := New(Config{
		Take: func() (all []ebpf.Responses, _ error) {
			all, waiting = waiting, nil
			return all, nil
		},
		Networks: func() []protocol.Network {
			return []protocol.Network{{
				VNI: 7, Services: []protocol.Service{{ID: "f", Name: "front"}},
				Endpoints: []protocol.Endpoint{{ServiceID: "f", Addrs: []netip.Addr{front}}},
			}}
		},
	})
	response := httptest.NewRecorder()
	promhttp.HandlerFor(measure.Gatherer(c.Collect), promhttp.HandlerOpts{}).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/", nil))
	text := response.Body.String()
	for _, line := range []string{
		`{caller="",estimated="true",host=":8080",path="",result="failed",service="front"} 21`,
		`{caller="front",estimated="true",host="",path="",result="succeeded",service="app"} 7`,
	} {
		if !strings.Contains(text, line) {
			t.Errorf("want %s in\n%s", line, text)
		}
	}
	want := attempts.Counts{Total: 55, Failed: 21, Succeeded: 30, Rejected: 4, Others: 31, OthersFailed: 1}
	if got := c.Attempts()[port]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if again, samples := c.Attempts(), c.Samples(); len(again) > 0 || len(samples) != 2 {
		t.Errorf("got %v and %v, want no further attempts and two samples", again, samples)
	}
}

func TestRecentResponsesByTask(t *testing.T) {
	old, updated := netip.MustParseAddr("10.255.0.2"), netip.MustParseAddr("10.255.0.3")
	port := ipvs.Key{Port: 8080, Protocol: ipvs.TCP}
	waiting := []ebpf.Responses{
		{Key: port, Group: 1, Backend: old, Succeeded: 3000, Rejected: 200}, {Key: port, Group: 1, Backend: updated, Failed: 3200},
		{Key: port, Group: 1, Backend: netip.MustParseAddr("10.255.0.9"), Failed: 1000},
	}
	c := New(Config{
		Take: func() ([]ebpf.Responses, error) { return waiting, nil },
		Networks: func() []protocol.Network {
			return []protocol.Network{{Ingress: true, Endpoints: []protocol.Endpoint{
				{ServiceID: "web", TaskID: "old", Addrs: []netip.Addr{old}}, {ServiceID: "web", TaskID: "new", Addrs: []netip.Addr{updated}},
			}}}
		},
	})
	requests, failed, turns := c.Recent(url.Values{"web": {"0"}})["web"].Requests, 0, 0
	for i, r := range requests {
		if r.Failed != (r.Task == "new") {
			t.Fatalf("got %+v", r)
		}
		if r.Failed {
			failed++
		}
		if i > 0 && r.Task != requests[i-1].Task {
			turns++
		}
	}
	if len(requests) != recent.Kept || failed != recent.Kept/2 || turns < 32 {
		t.Errorf("%d of %d requests have failed, in %d turns; want half of a full sample, mixed", failed, len(requests), turns)
	}
}
