package proxy

import (
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/features/web/proxy/login"
	"github.com/meshd/meshd/meshd/routing"
)

// echo responds with the request as JSON.
func echo(w http.ResponseWriter, r *http.Request) {
	_ = json.NewEncoder(w).Encode(map[string]any{"URI": r.RequestURI, "Host": r.Host, "Header": r.Header})
}

func TestRoutes(t *testing.T) {
	n := newNode(t)
	n.serve(
		service("shop", "host=shop.example,*.shop.example tls=off", task(t, "shop.1", says("shop"))),
		service("api", "host=shop.example path=/api strip=true tls=off header.x-frame-options=DENY", task(t, "api.1", echo)),
		service("wrong", "host=wrong.example tls=off port=81", task(t, "wrong.1", says("wrong"))),
		service("bad", "host=bad.example tls=maybe", task(t, "bad.1", says("bad"))),
		service("www", "host=site.example www=remove tls=off", task(t, "www.1", says("www"))),
	)
	for url, want := range map[string]string{
		"shop.example/": "shop", "a.shop.example/apis": "shop", "SHOP.example.:80/x": "shop",
		"shop.example/api/a%2Fb?x=1;y=%zz": `"URI":"/a%2Fb?x=1;y=%zz"`, "shop.example/api": `"URI":"/"`,
		"shop.example/api/../x": "400 Bad Request", "shop.example/x/%2e%2e/y": "shop",
		"other.example/": "404 Not Found", "bad.example": "404 Not Found", "wrong.example": "503 Service Unavailable",
	} {
		if _, body, _ := n.get("http://" + url); !strings.Contains(body, want) {
			t.Errorf("%s: %q, want %q", url, body, want)
		}
	}
	if _, _, h := n.get("http://shop.example/api"); h.Get("X-Frame-Options") != "DENY" {
		t.Error("no header of the label:", h)
	}
	if status, _, h := n.get("http://www.site.example/a?b"); status != http.StatusPermanentRedirect || h.Get("Location") != "http://site.example/a?b" {
		t.Error("no redirect:", status, h)
	}
	problems := ""
	for _, p := range n.status().Problems {
		problems += p.Name + ": " + p.Text + "\n"
	}
	for _, want := range []string{"wrong: port 81 of the tasks cannot be reached", "bad: label mesh.http.tls=maybe"} {
		if !strings.Contains(problems, want) {
			t.Errorf("%s lacks %q", problems, want)
		}
	}
}

// Tasks see the client's real address, whatever headers the client sends.
func TestClientAddress(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off", task(t, "shop.1", echo)))
	_, body, _ := n.get("http://shop.example/", "X-Forwarded-For: 192.0.2.1", "X-Forwarded-Port: 1", "X_Forwarded_For: 192.0.2.2", "Forwarded: for=192.0.2.3", "X-Real-Ip: 192.0.2.4",
		"Connection: X-Forwarded-For, X-Real-Ip", "X-Request-Id: 17", "Traceparent: 00-1-2-01", "X-B3-Traceid: 3")
	var got struct{ Header http.Header }
	if err := json.Unmarshal([]byte(body), &got); err != nil || strings.Contains(body, "192.0.2.") {
		t.Error(err, body)
	}
	for name, want := range map[string]string{
		"X-Forwarded-For": "127.0.0.1", "X-Real-Ip": "127.0.0.1", "X-Forwarded-Proto": "http", "X-Forwarded-Host": "shop.example", "X-Forwarded-Port": "80",
		"Forwarded": `for=127.0.0.1;host="shop.example";proto=http`, "X-Request-Id": "17", "Traceparent": "00-1-2-01", "X-B3-Traceid": "3",
	} {
		if strings.Join(got.Header[name], ",") != want {
			t.Errorf("%s: %q, want %q", name, got.Header[name], want)
		}
	}
}

// After an upgrade to h2c, the proxy would not see the client's further requests.
func TestNoUpgradeToHTTP2(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off", task(t, "shop.1", echo)))
	if _, body, _ := n.get("http://shop.example/", "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "Http2-Settings: AAMAAABkAAQAAP__"); !strings.Contains(body, "shop.example") || strings.Contains(body, "h2c") {
		t.Error(body)
	}
}

// Malformed requests, which HTTP/2 lets through, are rejected and do not count as failures of a task.
func TestInvalidRequests(t *testing.T) {
	p, err := newProxy(Config{Storage: &certmagic.FileStorage{Path: t.TempDir()}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.end() }()
	shop := service("shop", "host=shop.example tls=off", task(t, "shop.1", echo))
	p.set(t.Context(), routing.State{ACME: routing.ACME{Directory: routing.Off}, Services: []routing.Service{shop}})
	for name, change := range map[string]func(*http.Request){
		"host":   func(r *http.Request) { r.Host = `shop.example:80"` },
		"method": func(r *http.Request) { r.Method = "GET /other HTTP/1.1" },
		"query":  func(r *http.Request) { r.URL.RawQuery = "q=x HTTP/1.1" },
	} {
		r, w := httptest.NewRequest(http.MethodGet, "http://shop.example/", nil), httptest.NewRecorder()
		r.ProtoMajor = 2
		change(r)
		p.ServeHTTP(w, r)
		if w.Code != http.StatusBadRequest {
			t.Errorf("%s: status %d", name, w.Code)
		}
	}
	for _, b := range p.view.Load().backends {
		if b.suspect.Load() != 0 {
			t.Error("the task counts as failing")
		}
	}
}

func TestAccess(t *testing.T) {
	n := newNode(t)
	// The password is "right".
	users := []byte("# users\nann:$2a$04$nVcWNp23us.BVqFIQZ4yru0ihj08uPXaDZF6p6WMc7cjf46G3cP.a\n")
	ok := task(t, "task", says("ok"))
	n.put(routing.State{Secrets: map[string][]byte{"users": users, "broken": []byte("ann:plain")}, Services: []routing.Service{
		service("auth", "host=auth.example tls=off auth=users", ok),
		service("tls", "host=tls.example auth=users", ok),
		service("broken", "host=broken.example tls=off auth=broken", ok),
		service("missing", "host=missing.example tls=off auth=missing", ok),
		service("near", "host=near.example tls=off allow=127.0.0.0/8", ok),
		service("far", "host=far.example tls=off allow=192.0.2.0/24", ok),
		service("rate", "host=rate.example tls=off rate=3/1h", ok),
	}})
	status := func(url string, headers ...string) int {
		got, _, _ := n.get(url, headers...)
		return got
	}
	const right, wrong = "Authorization: Basic YW5uOnJpZ2h0", "Authorization: Basic YW5uOndyb25n"
	for _, c := range []struct {
		url, header string
		want        int
	}{
		{"http://auth.example", "X-A: 1", http.StatusUnauthorized},
		{"http://auth.example", wrong, http.StatusUnauthorized},
		{"http://auth.example", right, http.StatusOK},
		{"http://tls.example", right, http.StatusServiceUnavailable}, // until there is a certificate
		{"http://broken.example", right, http.StatusServiceUnavailable},
		{"http://missing.example", right, http.StatusServiceUnavailable},
		{"http://near.example", "X-A: 1", http.StatusOK},
		{"http://far.example", "X-A: 1", http.StatusForbidden},
		{"http://rate.example", "X-A: 1", http.StatusOK},
		{"http://rate.example", "X-A: 2", http.StatusOK},
		{"http://rate.example", "X-A: 3", http.StatusOK},
		{"http://rate.example", "X-A: 4", http.StatusTooManyRequests},
	} {
		if got := status(c.url, c.header); got != c.want {
			t.Errorf("%s with %s: %d, want %d", c.url, c.header, got, c.want)
		}
	}
	c := n.client()
	c.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	if err := post(c, "https://tls.example"); err == nil || !strings.Contains(err.Error(), "There is no certificate for this address yet") {
		t.Error("want a page until there is a certificate:", err)
	}
	began := time.Now()
	for tried := 1; status("http://auth.example", wrong) != http.StatusTooManyRequests; tried++ {
		// The client earns further attempts while the test runs.
		if took := time.Since(began); tried > login.MaxFailures+int(login.MaxFailures*took.Minutes()) {
			t.Fatalf("wrong passwords are not limited: %d in %v", tried, took)
		}
	}
	if got := status("http://auth.example", right); got != http.StatusOK {
		t.Error("a known password is refused:", got)
	}
}
