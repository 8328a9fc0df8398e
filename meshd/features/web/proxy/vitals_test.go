package proxy

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
)

func TestVitalsTellFailuresFromMissingTasks(t *testing.T) {
	p := proxyInProcess(t)
	broken := task(t, "t", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	p.set(t.Context(), routing.State{
		Services: []routing.Service{service("a", "host=a.example", broken), service("b", "host=b.example"), service("c", "host=c.example")},
	})
	p.view.Load().targets["b/"].emptySince = time.Now().Add(-time.Hour)
	for _, url := range []string{"http://a.example/", "http://b.example/"} {
		p.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, url, nil))
	}
	res := httptest.NewRecorder()
	p.handleVitals(res, httptest.NewRequest(http.MethodGet, "/vitals", nil))
	var v routing.Vitals
	if err := json.Unmarshal(res.Body.Bytes(), &v); err != nil || len(v.Traffic) != 2 || len(v.Overdue) > 0 {
		t.Fatalf("got %s, want only the two routes that had requests", res.Body)
	}
	want := map[string][4]int64{"a.example": {1, 1, 0, 1}, "b.example": {0, 0, 1, 0}}
	for _, r := range v.Traffic {
		if got := [4]int64{r.Total, r.Failed, r.Unserved, int64(len(r.Tasks))}; got != want[r.Route] {
			t.Errorf("%s: got %v for total, failed, unserved and tasks, want %v", r.Route, got, want[r.Route])
		}
	}
}

func TestVitalsNameOverdueCertificates(t *testing.T) {
	p := proxyInProcess(t)
	for left, want := range map[time.Duration]int{time.Hour: 0, 10 * time.Minute: 1, -time.Minute: 1} {
		end := time.Now().Add(left).Truncate(time.Second)
		cert, _ := certificatestest.CertificateUntil(t, end, "a.example")
		p.set(t.Context(), routing.State{
			HTTPS: []string{"127.0.0.1:0"}, ACME: routing.ACME{Directory: routing.Off}, Secrets: map[string][]byte{"own": cert},
			Services: []routing.Service{service("a", "host=a.example certificate=own")},
		})
		res := httptest.NewRecorder()
		p.handleVitals(res, httptest.NewRequest(http.MethodGet, "/vitals", nil))
		var v routing.Vitals
		if err := json.Unmarshal(res.Body.Bytes(), &v); err != nil || len(v.Overdue) != want || want > 0 && !v.Overdue[0].Expires.Equal(end) {
			t.Errorf("with %v left: got %s, want %d that expire at %v", left, res.Body, want, end)
		}
	}
}
