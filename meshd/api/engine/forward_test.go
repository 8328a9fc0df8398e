package engine

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
)

// slowEnd is a transport that reads a request's body once more after the response has begun, as net/http's does on a busy machine.
type slowEnd struct{ http.RoundTripper }

func (s slowEnd) RoundTrip(r *http.Request) (*http.Response, error) {
	body := r.Body
	r.Body = io.NopCloser(body)
	res, err := s.RoundTripper.RoundTrip(r)
	if err == nil {
		res.Body = io.NopCloser(io.MultiReader(res.Body, body))
	}
	return res, err
}

// docker push sends a small body and gets a stream.
func TestStreamOutlastsTheRequestBody(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	backend := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		_, _ = io.WriteString(w, "pushed")
	})}}
	backend.Start()
	defer backend.Close()
	e := New(path, slog.New(slog.DiscardHandler))
	defer e.Close()
	e.forClients = slowEnd{e.forClients}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _ = e.Forward(w, r) }))
	defer front.Close()

	res, err := front.Client().Post(front.URL+"/images/app/push", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if got, err := io.ReadAll(res.Body); string(got) != "pushed" || err != nil || res.Close {
		t.Errorf("got %q, %v; connection closed: %v", got, err, res.Close)
	}
}
