// Package engine is the API's client and reverse proxy for the node's own Docker Engine.
//
// Handlers call the engine with [Engine.Get], [Engine.Open] and [Engine.Do]. [Engine.Forward] proxies a client's request. The proxy changes
// a request only to protect objects that the cluster needs, as in a prune, or to translate it for an engine that is older than the client.
package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Engine is a client and a proxy for the node's Docker Engine.
type Engine struct {
	// Custodian is optional. Set it before the first request.
	Custodian Custodian

	path string
	// transport carries meshd's own requests. forClients and http2 carry those that it hands on.
	transport, http2 *http.Transport
	forClients       http.RoundTripper
	buffers          buffers
	log              *slog.Logger
	errorLog         *log.Logger

	mu      sync.Mutex
	traits  traits
	lookups lookups
	// responses has those of getRecent, by path.
	responses map[string]response
}

// New returns an engine. path is the path of its unix socket, with or without "unix://".
func New(path string, log *slog.Logger) *Engine {
	e := &Engine{path: strings.TrimPrefix(path, "unix://"), log: log, errorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	e.lookups = lookups{byImage: map[string]*FailedLookup{}, byRegistry: map[string]*FailedLookup{}}
	e.responses = map[string]response{}
	e.forClients = direct{e.dial}
	e.transport = &http.Transport{
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return e.dial(ctx) },
		DisableCompression: true,
		IdleConnTimeout:    time.Minute,
		MaxIdleConns:       16,
	}
	e.http2 = e.transport.Clone()
	e.http2.Protocols = &http.Protocols{}
	e.http2.Protocols.SetUnencryptedHTTP2(true)
	return e
}

func (e *Engine) dial(ctx context.Context) (*net.UnixConn, error) {
	return new(net.Dialer).DialUnix(ctx, "unix", nil, &net.UnixAddr{Net: "unix", Name: e.path})
}

// Close closes idle connections. The engine can still be used.
func (e *Engine) Close() {
	e.transport.CloseIdleConnections()
	e.http2.CloseIdleConnections()
}

func (e *Engine) down(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fault.New(http.StatusServiceUnavailable, "this node's Docker Engine closed the connection without a whole response; see its log")
	}
	return fault.New(http.StatusServiceUnavailable, "Cannot reach this node's Docker Engine at unix://%s: %v. Is it running?", e.path, err)
}

// Timeout limits how long meshd waits for the engine in requests that it handles itself.
const Timeout = 5 * time.Second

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
	e.noteHeaders(res.Header)
	if res.StatusCode < http.StatusMultipleChoices {
		return res.Body, nil
	}
	defer res.Body.Close()
	return nil, ErrorOf(res)
}

// ErrorOf returns the error in a response of the engine, as a fault.Error with the same status and text.
func ErrorOf(res *http.Response) error {
	var m struct{ Message string }
	if json.NewDecoder(io.LimitReader(res.Body, wire.MaxBody)).Decode(&m) != nil || m.Message == "" {
		m.Message = "the Docker Engine returned " + res.Status
	}
	return fault.New(res.StatusCode, "%s", m.Message)
}
