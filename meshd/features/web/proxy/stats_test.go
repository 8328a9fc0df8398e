package proxy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/test/support/eventually"
)

func (n *node) samples() (out []measure.Sample) {
	if res, err := n.control.Get("http://proxy/requests"); err == nil {
		defer res.Body.Close()
		_ = json.NewDecoder(res.Body).Decode(&out)
	}
	return out
}

// endAsAsked ends a response in the way that the path names.
func endAsAsked(w http.ResponseWriter, r *http.Request) {
	way, status, _ := strings.Cut(r.URL.Path[1:], "/")
	switch way {
	case "missing":
		w.WriteHeader(http.StatusNotFound)
	case "busy":
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
	case "unavailable":
		w.WriteHeader(http.StatusServiceUnavailable)
	case "header":
		w.Header().Set("Grpc-Status", status)
	case "trailer":
		w.(http.Flusher).Flush()
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", status)
	case "broken":
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	case "stream":
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}
}

func TestResultsOfRequests(t *testing.T) {
	n, giveUp := newNode(t), make(chan func(), 1)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cancel := <-giveUp; r.URL.Path == "/hangs" {
			cancel()
			<-r.Context().Done()
		}
		endAsAsked(w, r)
	}))
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	defer s.Close()
	var want measure.Counts
	for _, protocol := range []string{"http", "h2c"} {
		n.serve(service("shop", "host=*.shop.example tls=off protocol="+protocol, routing.Task{
			ID: "t", Forwards: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(s.Listener.Addr().String())},
		}))
		for path, result := range map[string]measure.Result{
			"missing": measure.Succeeded, "trailer/0": measure.Succeeded, "header/5": measure.Succeeded, "stream": measure.Succeeded,
			"unavailable": measure.Failed, "trailer/13": measure.Failed, "header/14": measure.Failed, "broken": measure.Failed,
			"busy": measure.Shed, "hangs": measure.Canceled,
		} {
			ctx, cancel := context.WithCancel(t.Context())
			giveUp <- cancel
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+path[:4]+".shop.example/"+path, nil)
			if res, err := n.client().Do(req); err == nil {
				if path != "stream" {
					_, _ = io.Copy(io.Discard, res.Body)
				}
				res.Body.Close()
			}
			want.Results[result]++
			eventually.True(t, fmt.Sprintf("%s over %s has the result %d", path, protocol, result), func() bool {
				got := n.samples()
				return len(got) == 1 && got[0].Results == want.Results
			})
		}
	}
	const line = `meshd_requests_total{caller="",host="*.shop.example",path="",result="failed",service="shop"} 8`
	if got := n.metrics(); !strings.Contains(got, line) {
		t.Errorf("got %s, want %s", got, line)
	}
}

func TestSamplesIncludeADrainingProxy(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off", task(t, "t", endAsAsked)))
	stream, err := n.client().Get("http://shop.example/stream")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	n.get("http://shop.example/")
	n.start("two")
	eventually.True(t, "the new proxy reports the old one's request", func() bool { return len(n.samples()) == 1 })
}

func TestStreamsOfCallersCountUntilTheirHeaders(t *testing.T) {
	p := proxyInProcess(t)
	p.set(t.Context(), routing.State{Services: []routing.Service{service("api", "host=api.example tls=off")}})
	synctest.Test(t, func(t *testing.T) {
		for _, caller := range []routing.Caller{{Service: "id", Name: "web"}, {Name: "brave_bell"}, {Name: "calm_curie"}} {
			x := &exchange{
				ResponseWriter: httptest.NewRecorder(), request: httptest.NewRequest(http.MethodGet, "/", nil),
				proxy: p, target: p.view.Load().targets["api/"], caller: &caller, start: time.Now(),
			}
			time.Sleep(120 * time.Microsecond)
			x.WriteHeader(http.StatusOK)
			time.Sleep(10 * time.Second)
			x.done()
		}
		got := map[string]uint64{}
		for _, s := range p.figures.Recent(time.Now()) {
			got[s.Caller] = s.Buckets[1]
		}
		if got["web"] != 1 || got[measure.Containers] != 2 {
			t.Errorf("got %v within 0.15 ms, want 1 of web and 2 of containers", got)
		}
	})
}
