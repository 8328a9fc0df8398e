package proxy

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestVerdictSeesFailedCalls(t *testing.T) {
	c := newContainer(t)
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/busy" {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	c.change(func(s *routing.Callee) {
		s.Ejection = routing.Ejection{After: 3, Within: time.Hour, First: time.Hour, Longest: time.Hour}
	})
	paths := func() map[string]int {
		var reports map[string]recent.Report
		c.must(json.Unmarshal([]byte(textOf(c.control.Get("http://proxy"+recent.Path+"?api=0"))), &reports))
		out := map[string]int{}
		for _, r := range reports["api"].Requests {
			out[r.Task+r.Path]++
		}
		return out
	}
	via := c.caller(1)
	postTo(via, "/busy")
	postTo(via, "/")
	c.handle(c.addTask(), func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	eventually.True(t, "the new task is not ejected", func() bool {
		for range 10 {
			paths()
			postTo(via, "/pay?card=1")
		}
		return paths()["127.8.0.2/pay"] >= 10
	})
	if got := paths(); len(got) != 2 || got["127.8.0.1"] == 0 {
		t.Errorf("got %v, want no failure of the task that shed load", got)
	}
}

func TestSlowFailuresAreNoLongPolls(t *testing.T) {
	to := &target{stats: &stats{}}
	for i, c := range []struct {
		status          int
		unreached, hung bool
	}{
		{http.StatusBadGateway, false, false}, {http.StatusOK, true, false}, {statusClientClosed, false, true},
		{http.StatusOK, false, false}, {statusClientClosed, false, false}, {statusClientClosed, true, true},
	} {
		x := &exchange{target: to, status: c.status, latency: dialTime, responded: c.status != statusClientClosed, unreached: c.unreached}
		if got := x.hung(dialTime); got != c.hung {
			t.Errorf("request %d: hung is %v, want %v", i, got, c.hung)
		}
	}
}

func TestVerdictSeesHangsButNoLongPolls(t *testing.T) {
	p, to := &Proxy{}, &target{stats: &stats{}}
	to.service.ID = "api"
	for _, r := range []struct {
		path   string
		status int
		took   time.Duration
	}{
		{"/impatient", statusClientClosed, time.Millisecond}, {"/half-closed", statusClientClosed, time.Second},
		{"/hangs", statusClientClosed, time.Second}, {"/poll", 200, time.Minute}, {"/poll", statusClientClosed, time.Second},
	} {
		x := &exchange{ResponseWriter: httptest.NewRecorder(), proxy: p, target: to, backend: &backend{}, request: httptest.NewRequest(http.MethodGet, r.path, nil)}
		x.start, x.status, x.latency, x.responded = time.Now(), r.status, r.took, r.status == http.StatusOK
		if r.path == "/half-closed" { // a long download
			x.latency, x.responded = time.Millisecond, true
		}
		x.remember(r.took)
	}
	w := httptest.NewRecorder()
	p.recent.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?api=0", nil))
	var reports map[string]recent.Report
	err := json.NewDecoder(w.Body).Decode(&reports)
	if got := reports["api"].Requests; len(got) != 2 || got[0].Path != "/hangs" || got[1].Failed {
		t.Errorf("got %+v, %v; want the failure of /hangs and a success", got, err)
	}
}
