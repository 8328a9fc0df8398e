package recent

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"testing"
	"testing/synctest"
	"time"
)

func TestLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Log
		get := func(from uint64) Report {
			l.Prune()
			w := httptest.NewRecorder()
			l.ServeHTTP(w, httptest.NewRequest(http.MethodGet, fmt.Sprint("/?web=", from), nil))
			var out map[string]Report
			if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil {
				t.Fatal(err)
			}
			return out["web"]
		}
		for i := range uint16(Kept + 10) {
			l.Add("web", Request{Client: i, Failed: i < 3, Path: "/"}, time.Now())
		}
		<-time.After(time.Second)
		first := get(0)
		if len(first.Requests) != Kept || first.Requests[0] != (Request{Client: 10, Age: time.Second}) || first.Total != 10 || first.Failed != 3 {
			t.Errorf("got %+v, want the first 10 requests as sums", first)
		}
		<-time.After(Span)
		if r := get(0); r.Next != 0 {
			t.Errorf("got %+v, want an idle service to be forgotten", r)
		}
		l.Add("web", Request{}, time.Now())
		if r := get(first.Next); len(r.Requests) != 1 || len(get(r.Next).Requests) != 0 {
			t.Errorf("got %+v, want the new request once", r)
		}
	})
}

func TestClient(t *testing.T) {
	of := func(addr string) uint16 { return Client("", netip.MustParseAddr(addr)) }
	if of("2001:db8::1") != of("2001:db8::2") || of("2001:db8::1") == of("2001:db8:1::1") || of("192.0.2.1") == of("192.0.2.2") {
		t.Error("want one client for each IPv4 address and each /64")
	}
}

func FuzzCleanPath(f *testing.F) {
	f.Add("/\x1b[2J <@all>\xff?key=1")
	clean := regexp.MustCompile(`^[\w./-]{0,60}$`)
	f.Fuzz(func(t *testing.T, path string) {
		if got := CleanPath(path); !clean.MatchString(got) || CleanPath(path+"?key") != got {
			t.Errorf("got %q", got)
		}
	})
}

func BenchmarkAdd(b *testing.B) {
	var l Log
	id, now, addr := b.Name(), time.Now(), netip.MustParseAddr("192.0.2.1")
	for b.Loop() {
		l.Add(id, Request{Client: Client("", addr)}, now)
	}
}
