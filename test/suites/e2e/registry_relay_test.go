package e2e

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// trouble is what the relay does to requests. The zero value forwards them unchanged.
type trouble struct {
	request  time.Duration // delay of each request
	manifest time.Duration // delay of the next request for a manifest, as in a cache that has to fetch it
	layer    time.Duration // pause in the middle of each layer
	status   int           // if set, the response to each request
}

// stall is a delay that does not end within a test.
const stall = 24 * time.Hour

// relay is the HTTP proxy through which nodes reach the registry.
type relay struct {
	backend *http.Transport
	server  *http.Server
	layers  atomic.Int32 // that were requested

	mu      sync.Mutex
	trouble trouble
	resumed chan struct{}
}

func newRelay(socket string) *relay {
	return &relay{resumed: make(chan struct{}), backend: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
}

// set changes what happens to later requests.
func (y *relay) set(to trouble) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.trouble = to
}

// resume ends all trouble, also for requests that are waiting.
func (y *relay) resume() {
	y.mu.Lock()
	defer y.mu.Unlock()
	close(y.resumed)
	y.trouble, y.resumed = trouble{}, make(chan struct{})
}

func (y *relay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	y.mu.Lock()
	now, resumed := y.trouble, y.resumed
	if strings.Contains(r.URL.Path, "/manifests/") {
		now.request, y.trouble.manifest = now.request+now.manifest, 0
	}
	y.mu.Unlock()
	wait := func(d time.Duration) {
		select {
		case <-time.After(d):
		case <-resumed:
		case <-r.Context().Done():
		}
	}
	wait(now.request)
	if now.status != 0 {
		w.WriteHeader(now.status)
		return
	}
	proxy := httputil.ReverseProxy{
		Rewrite:   func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", r.Host },
		Transport: y.backend, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		ModifyResponse: func(res *http.Response) error {
			if r.Method == http.MethodGet && res.ContentLength > freshLayer/16 { // all else is small
				y.layers.Add(1)
				res.Body = struct {
					io.Reader
					io.Closer
				}{io.MultiReader(io.LimitReader(res.Body, res.ContentLength/2), onRead(func() { wait(now.layer) }), res.Body), res.Body}
			}
			return nil
		},
	}
	proxy.ServeHTTP(w, r)
}

// onRead is an empty reader that calls a function.
type onRead func()

func (f onRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// start makes the registry accept connections.
func (r *registry) start() {
	r.t.Helper()
	l := r.outsideNetns().Listen(r.t, r.addr)
	r.relay.server = &http.Server{Handler: r.relay}
	go r.relay.server.Serve(l)
}

// stop closes the connections to the registry, and refuses new ones.
func (r *registry) stop() { r.relay.server.Close() }
