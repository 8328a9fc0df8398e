package api_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/mux"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/engine/enginetest"
	"github.com/meshd/meshd/meshd/api/wire"
)

// routedEngine is a fake engine that routes requests in the same way as the Docker Engine
// (moby/daemon/server). It uses gorilla/mux with the decoded path, and accepts any digits and
// dots as a version.
type routedEngine struct {
	mu   sync.Mutex
	seen []string // method, route and path of each request that matched a route
}

func (e *routedEngine) router() http.Handler {
	m := mux.NewRouter()
	m.HandleFunc("/version", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"ApiVersion":"1.41","MinAPIVersion":"1.24"}`)
	})
	for _, route := range []string{
		"/swarm", "/swarm/{what:.*}", "/services", "/services/{id:.*}", "/tasks", "/tasks/{id:.*}", "/nodes", "/nodes/{id:.*}",
		"/secrets", "/secrets/{id:.*}", "/configs", "/configs/{id:.*}", "/volumes/{name:.*}", "/containers/create", "/containers/{name:.*}/json",
		"/containers/{name:.*}/archive", "/_ping",
	} {
		handle := func(w http.ResponseWriter, r *http.Request) {
			e.mu.Lock()
			e.seen = append(e.seen, r.Method+" "+route+" "+r.URL.Path)
			e.mu.Unlock()
			if r.Header.Get("Upgrade") != "" {
				w.Header().Set("Upgraded", "yes")
			}
			fmt.Fprint(w, "{}")
		}
		m.HandleFunc("/v{version:[0-9.]+}"+route, handle)
		m.HandleFunc(route, handle)
	}
	return m
}

func (e *routedEngine) take() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	seen := e.seen
	e.seen = nil
	return seen
}

// newRoutedEngine returns a routed engine, a server in front of it, and the server's socket.
func newRoutedEngine(t testing.TB) (*routedEngine, *api.Server, string) {
	t.Helper()
	r := apitest.New(t)
	e := &routedEngine{}
	dir := t.TempDir()
	enginetest.Serve(t, filepath.Join(dir, "engine"), func(ctx context.Context, l net.Listener) error {
		srv := &http.Server{Handler: e.router()}
		stop := context.AfterFunc(ctx, func() { _ = srv.Close() })
		defer stop()
		_ = srv.Serve(l)
		return nil
	})
	s := api.New(api.Config{Node: r.Node, Engine: filepath.Join(dir, "engine"), Version: "0.1.0"})
	socket := filepath.Join(dir, "api")
	enginetest.Serve(t, socket, s.Serve)
	return e, s, socket
}

// send sends a request without changing its path, which http.Client would clean.
func send(t testing.TB, socket, method, target string, header ...string) *http.Response {
	t.Helper()
	conn, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	header = append(header, "Host: docker", "Content-Length: 2")
	fmt.Fprintf(conn, "%s %s HTTP/1.1\r\n%s\r\n\r\n{}", method, target, strings.Join(header, "\r\n"))
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatalf("%s %s: %v", method, target, err)
	}
	_, _ = io.Copy(io.Discard, res.Body)
	return res
}

// isSwarmRoute reports whether a request seen by a routedEngine matched a route for the swarm.
func isSwarmRoute(seen string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(strings.Fields(seen)[1], "/"), "/")
	return api.IsSwarmSegment(first)
}

func TestSwarmRoutesNeverReachTheEngine(t *testing.T) {
	e, _, socket := newRoutedEngine(t)
	for _, target := range []string{
		"/v1.41.0/services", "/%761.41/services", "/v1.041/services", "/v1/services", "/v1.41./services", "/v.../services", "/v1.41/v1.41/services",
		"//services", "/./services", "/x/../services", "/x/%2e%2e/services", "/%2Fservices", "/services%2Fcreate", "/services/", "/v1.41//services//", "/s%65rvices",
		"/containers/..%2fservices", "/SERVICES", "/swarm/new", "/v1.41/tasks/new/one", "/v1.41/secrets%2f", "http://docker/v1.41.0/nodes", "/volumes/x/../../configs",
	} {
		for _, method := range []string{"GET", "POST", "PUT", "DELETE"} {
			for _, header := range []string{"X-Plain: 1", "Connection: Upgrade\r\nUpgrade: tcp", "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__"} {
				send(t, socket, method, target, header)
				for _, seen := range e.take() {
					if isSwarmRoute(seen) {
						t.Errorf("%s %s reached the engine's own swarm mode: %s", method, target, seen)
					}
				}
			}
		}
	}
	for _, target := range []string{"/v1.41.2/info", "/V1.41/info", "/v1.41/v1.41/info", "/v1/info"} {
		if res := send(t, socket, "GET", target); res.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: status %d, want 400", target, res.StatusCode)
		}
	}
}

// respell returns another spelling of a path that a server may treat as the same path.
func respell(r *rand.Rand, target string) string {
	var out strings.Builder
	for _, c := range []byte(target) {
		switch n := r.IntN(40); {
		case n == 0:
			fmt.Fprintf(&out, "%%%02x", c)
		case n == 1:
			fmt.Fprintf(&out, "%%25%02X", c)
		case n == 2 && c == '/':
			out.WriteString([]string{"//", "/./", "/x/../", "/%2e%2e/", "%2F", "/;/"}[r.IntN(6)])
		case n == 3 && c >= 'a':
			out.WriteByte(c - 'a' + 'A')
		default:
			out.WriteByte(c)
		}
	}
	if target = out.String() + []string{"", "", "/", "//", "/.", "%2f", "/.."}[r.IntN(7)]; target[0] != '/' {
		target = "/" + target
	}
	return target
}

// TestRouterAndEngineAgree checks that the engine's router gets the same path as meshd's router, however the
// client spells it.
func TestRouterAndEngineAgree(t *testing.T) {
	e, s, _ := newRoutedEngine(t)
	r := rand.New(rand.NewPCG(1, 2))
	reached := 0
	for range 3000 {
		version := []string{"", "/v1.41", "/v1.52", "/v1.41.0", "/v01.41", "/v..", "/v9"}[r.IntN(7)]
		base := []string{"/services", "/services/create", "/swarm/unlockkey", "/nodes/x/update", "/containers/c1/json", "/containers/c1/archive", "/volumes/v", "/_ping", "/tasks/x"}[r.IntN(9)]
		target := respell(r, version+base)
		req, err := http.NewRequest("POST", "http://docker", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		if req.URL, err = req.URL.Parse(target); err != nil || req.URL.Host != "docker" {
			continue
		}
		s.ServeHTTP(&discardResponse{header: http.Header{}}, req)
		for _, seen := range e.take() {
			reached++
			at := strings.SplitN(seen, " ", 3)[2]
			if _, rest, _ := wire.SplitVersion(at); isSwarmRoute(seen) || path.Clean(at) != at || wire.RejectVersion(rest) != nil {
				t.Fatalf("%s reached the engine as %s", target, seen)
			}
		}
	}
	if reached < 100 {
		t.Errorf("only %d requests reached the engine, too few for the test", reached)
	}
}

// discardResponse is a http.ResponseWriter that discards the response.
type discardResponse struct{ header http.Header }

func (d *discardResponse) Header() http.Header         { return d.header }
func (d *discardResponse) Write(p []byte) (int, error) { return len(p), nil }
func (d *discardResponse) WriteHeader(int)             {}
