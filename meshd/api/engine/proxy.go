// Package engine connects to the node's own Docker Engine. It has a client for the API's handlers, and a proxy that translates
// requests for engines that are older than the version of the API that meshd serves.
//
// This package is internal to meshd. Other modules should not import it.
package engine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/web/duplex"
)

// Engine is a client and a proxy for the node's Docker Engine. The proxy also supports upgraded connections,
// such as those of exec, attach and builds.
type Engine struct {
	// Custodian is optional. Set it before the first request.
	Custodian Custodian

	path      string
	transport *http.Transport
	proxy     *httputil.ReverseProxy
	log       *slog.Logger

	mu       sync.Mutex
	max, min wire.Version // versions that the engine supports, or zero if they are unknown
	lookups  lookups
}

// New returns an engine. path is the path of its unix socket, with or without "unix://".
func New(path string, log *slog.Logger) *Engine {
	e := &Engine{path: strings.TrimPrefix(path, "unix://"), log: log}
	e.lookups = lookups{byImage: map[string]*FailedLookup{}, byRegistry: map[string]*FailedLookup{}}
	var d net.Dialer
	e.transport = &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return d.DialContext(ctx, "unix", e.path)
		},
		DisableCompression: true,
		IdleConnTimeout:    time.Minute,
		MaxIdleConns:       16,
	}
	e.proxy = &httputil.ReverseProxy{
		Rewrite:        func(p *httputil.ProxyRequest) { e.rewrite(p.Out); p.Out.URL.RawQuery = p.In.URL.RawQuery },
		Transport:      e.transport,
		FlushInterval:  -1, // logs and events are streams
		ModifyResponse: e.checkHeaders,
		ErrorHandler:   e.handleError,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	return e
}

// Close closes idle connections. The engine can still be used.
func (e *Engine) Close() { e.transport.CloseIdleConnections() }

// Forward forwards a request to the engine and the response to the client.
func (e *Engine) Forward(w http.ResponseWriter, r *http.Request) error {
	if err := admit(r); err != nil {
		return err
	}
	proxy := *e.proxy
	proxy.ServeHTTP(w, duplex.Allow(&proxy, r))
	return nil
}

// Fetch forwards a request to the engine and returns the response.
func (e *Engine) Fetch(r *http.Request) (status int, header http.Header, body []byte, err error) {
	if err := admit(r); err != nil {
		return 0, nil, nil, err
	}
	out := r.Clone(r.Context())
	out.RequestURI = ""
	e.rewrite(out)
	if r.Method == http.MethodGet { // without a body, the transport repeats the request if the engine has closed an idle connection
		out.Body, out.ContentLength, out.TransferEncoding = http.NoBody, 0, nil
	}
	res, err := e.transport.RoundTrip(out)
	if err != nil {
		return 0, nil, nil, e.down(err)
	}
	defer res.Body.Close()
	if err := e.checkHeaders(res); err != nil {
		return 0, nil, nil, err
	}
	body, err = io.ReadAll(io.LimitReader(res.Body, maxResponse+1))
	switch {
	case err != nil:
		return 0, nil, nil, e.down(err)
	case len(body) > maxResponse:
		return 0, nil, nil, fault.New(http.StatusInternalServerError, "the response of the Docker Engine is larger than %d bytes", maxResponse)
	}
	return res.StatusCode, res.Header, body, nil
}

// WriteResponse sends a response that Fetch has returned to the client.
func WriteResponse(w http.ResponseWriter, status int, header http.Header, body []byte) error {
	for _, k := range []string{"Content-Type", "Warning"} {
		if v := header.Get(k); v != "" {
			w.Header().Set(k, v)
		}
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
	return nil
}

// rewrite changes the URL of a request to that of the engine, with a version that the engine supports. A request
// without a version stays without one. rewrite removes RawPath, so that the engine gets the same path as the router.
func (e *Engine) rewrite(out *http.Request) {
	if !mayUpgrade(out) {
		out.Header.Del("Connection")
		out.Header.Del("Upgrade")
	}
	out.URL.RawPath = ""
	out.URL.Scheme, out.URL.Host, out.Host = "http", "docker", "docker"
	out.URL.Path = e.VersionPrefix(out.Context()) + out.URL.Path
}

// VersionPrefix returns the prefix for the path of a request to the engine, such as /v1.41. It is the client's
// version, or the nearest one that the engine supports. It is "" if the client's request has no version.
func (e *Engine) VersionPrefix(ctx context.Context) string {
	v, ok := wire.RequestVersion(ctx)
	if !ok {
		return ""
	}
	high, low, err := e.Versions(ctx)
	switch {
	case err != nil: // the request will fail with the same error
	case high.Less(v):
		v = high
	case v.Less(low):
		v = low
	}
	return "/v" + v.String()
}

// checkHeaders forgets the engine's versions if a response shows that the engine has been replaced by another version.
// It also removes headers that meshd has already set. It always returns nil.
func (e *Engine) checkHeaders(res *http.Response) error {
	if v, ok := wire.ParseVersion(res.Header.Get("Api-Version")); ok {
		e.mu.Lock()
		if v != e.max {
			e.max, e.min = wire.Version{}, wire.Version{}
		}
		e.mu.Unlock()
	}
	for _, k := range []string{"Api-Version", "Server", "Docker-Experimental", "Ostype", "Swarm"} {
		res.Header.Del(k)
	}
	return nil
}

func (e *Engine) handleError(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, context.Canceled) {
		return // the client has disconnected
	}
	e.log.Warn("request to the Docker Engine failed", "path", r.URL.Path, "error", err)
	wire.ReplyError(w, e.down(err))
}

func (e *Engine) down(err error) error {
	return fault.New(http.StatusServiceUnavailable, "Cannot reach this node's Docker Engine at unix://%s: %v. Is it running?", e.path, err)
}

// Timeout limits how long meshd waits for the engine in requests that it handles itself.
const Timeout = 5 * time.Second

// Versions returns the highest and the lowest version of the API that the engine supports.
func (e *Engine) Versions(ctx context.Context) (high, low wire.Version, err error) {
	e.mu.Lock()
	high, low = e.max, e.min
	e.mu.Unlock()
	if high != (wire.Version{}) {
		return high, low, nil
	}
	var v struct{ ApiVersion, MinAPIVersion string }
	if err := e.Get(ctx, "/version", &v); err != nil {
		return high, low, err
	}
	high, ok := wire.ParseVersion(v.ApiVersion)
	if !ok {
		return high, low, fmt.Errorf("api: invalid API version %q of the engine", v.ApiVersion)
	}
	if low, ok = wire.ParseVersion(v.MinAPIVersion); !ok {
		low = wire.Oldest
	}
	e.mu.Lock()
	e.max, e.min = high, low
	e.mu.Unlock()
	return high, low, nil
}

// MinVersion returns the lowest version that clients can use. It does not send a request to the engine, because requests
// for the swarm must not wait for it.
func (e *Engine) MinVersion() wire.Version {
	e.mu.Lock()
	defer e.mu.Unlock()
	if wire.Oldest.Less(e.min) {
		return e.min
	}
	return wire.Oldest
}

// MinVersionFor returns MinVersion for a client with version v. If v is too old for the engine, it requests the engine's
// versions again. Administrators restart the engine with a lower minimum (DOCKER_MIN_API_VERSION) to support old clients, and
// checkHeaders does not notice this, because the highest version stays the same.
func (e *Engine) MinVersionFor(ctx context.Context, v wire.Version) wire.Version {
	low := e.MinVersion()
	if !v.Less(low) || v.Less(wire.Oldest) {
		return low
	}
	e.mu.Lock()
	e.max, e.min = wire.Version{}, wire.Version{}
	e.mu.Unlock()
	_, _, _ = e.Versions(ctx) // if this fails, requests to the engine fail with the same error
	return e.MinVersion()
}

// Get sends a GET request to the engine and decodes the response from JSON into v. If the engine returns an error, Get
// returns a fault.Error with the same status and text.
func (e *Engine) Get(ctx context.Context, pathAndQuery string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	body, err := e.Open(ctx, pathAndQuery)
	if err != nil {
		return err
	}
	defer body.Close()
	if err := json.NewDecoder(io.LimitReader(body, maxResponse)).Decode(v); err != nil {
		return fmt.Errorf("api: read the engine's response to %s: %w", pathAndQuery, err)
	}
	return nil
}

// maxResponse is the maximum size of a response that is read as a whole, in bytes.
const maxResponse = 64 << 20

// Open sends a GET request to the engine and returns the body of the response as a stream. It returns errors of the
// engine as Get does.
func (e *Engine) Open(ctx context.Context, pathAndQuery string) (io.ReadCloser, error) {
	return e.send(ctx, http.MethodGet, pathAndQuery, nil)
}

// Do sends a request to the engine and ignores the body of the response. It returns errors of the engine as Get does.
func (e *Engine) Do(ctx context.Context, method, pathAndQuery string, body []byte) error {
	response, err := e.send(ctx, method, pathAndQuery, body)
	if err != nil {
		return err
	}
	return response.Close()
}

func (e *Engine) send(ctx context.Context, method, pathAndQuery string, body []byte) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+pathAndQuery, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("api: request to the engine: %w", err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := e.transport.RoundTrip(req)
	if err != nil {
		return nil, e.down(err)
	}
	_ = e.checkHeaders(res)
	if res.StatusCode < http.StatusMultipleChoices {
		return res.Body, nil
	}
	defer res.Body.Close()
	var m struct{ Message string }
	if json.NewDecoder(io.LimitReader(res.Body, wire.MaxBody)).Decode(&m) != nil || m.Message == "" {
		m.Message = "the Docker Engine returned " + res.Status
	}
	return nil, fault.New(res.StatusCode, "%s", m.Message)
}

// Builder returns the version of the builder that the engine recommends to clients, or "1" if the engine does not respond.
func (e *Engine) Builder(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, "http://docker/_ping", nil)
	if err != nil {
		return "1"
	}
	res, err := e.transport.RoundTrip(req)
	if err != nil {
		return "1"
	}
	_ = res.Body.Close()
	return cmp.Or(res.Header.Get("Builder-Version"), "1")
}

type vettedKey struct{}

// Vetted marks a request that a handler has found harmless. Forward and Fetch refuse all others, unless they are an admin's.
func Vetted(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), vettedKey{}, true))
}

func admit(r *http.Request) error {
	if r.Context().Value(vettedKey{}) != nil {
		return nil
	}
	return wire.Require(r, access.Administer)
}
