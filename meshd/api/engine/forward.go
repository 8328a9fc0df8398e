package engine

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"regexp"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/hijack"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Forward hands a request to the engine, and returns its response to the client as it is.
func (e *Engine) Forward(w http.ResponseWriter, r *http.Request) error {
	if err := admit(r); err != nil {
		return err
	}
	proxy := httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			e.rewrite(p.Out)
			p.Out.URL.RawQuery = p.In.URL.RawQuery
		},
		Transport:     e.forClients,
		FlushInterval: -1, // logs and events are streams
		BufferPool:    &e.buffers,
		ModifyResponse: func(res *http.Response) error {
			e.noteHeaders(res.Header)
			dropOwnHeaders(w.Header())
			w.Header()["Content-Type"] = nil // or net/http would guess one if the engine has sent none
			return nil
		},
		ErrorHandler: e.handleError,
		ErrorLog:     e.errorLog,
	}
	if IsGRPC(r) { // for no other request does the protocol matter to the engine
		proxy.Transport = e.http2
	}
	r = hijack.AllowDuplex(&proxy, r)
	proxy.ServeHTTP(w, hijack.Allow(&proxy, w, r))
	return nil
}

// grpcMethod matches a path such as /moby.buildkit.v1.Control/Solve, and no route of the API.
var grpcMethod = regexp.MustCompile(`^/[a-zA-Z]\w*(\.[a-zA-Z]\w*)+/\w+$`)

// IsGRPC reports whether a request calls a method of BuildKit, or of another gRPC service of the engine.
func IsGRPC(r *http.Request) bool {
	return r.ProtoMajor > 1 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") && grpcMethod.MatchString(r.URL.Path)
}

// Stream hands a request to the engine, and returns the response. The caller closes its body.
func (e *Engine) Stream(r *http.Request) (*http.Response, error) {
	if err := admit(r); err != nil {
		return nil, err
	}
	out := r.Clone(r.Context())
	out.Close = false
	if out.ContentLength == 0 {
		out.Body, out.TransferEncoding = nil, nil
	}
	out.Header.Del("Connection")
	out.Header.Del("Upgrade")
	e.rewrite(out)
	res, err := e.forClients.RoundTrip(out)
	if err != nil {
		return nil, e.down(err)
	}
	e.noteHeaders(res.Header)
	return res, nil
}

// Fetch is like Stream, but reads the whole response.
func (e *Engine) Fetch(r *http.Request) (status int, header http.Header, body []byte, err error) {
	res, err := e.Stream(r)
	if err != nil {
		return 0, nil, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(io.LimitReader(res.Body, maxResponse+1))
	switch {
	case err != nil:
		return 0, nil, nil, e.down(err)
	case len(body) > maxResponse:
		return 0, nil, nil, fault.New(http.StatusInternalServerError, "the response of the Docker Engine is larger than %d bytes", maxResponse)
	}
	return res.StatusCode, res.Header, body, nil
}

// WriteResponse sends a response that Fetch has returned to the client. The caller may have changed the body.
func WriteResponse(w http.ResponseWriter, status int, header http.Header, body []byte) error {
	CopyHeaders(w, header)
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
	return nil
}

// CopyHeaders gives a response the headers of one from the engine, except those about its connection and its length.
func CopyHeaders(w http.ResponseWriter, header http.Header) {
	header = header.Clone()
	header.Del("Connection")
	header.Del("Content-Length")
	dropOwnHeaders(w.Header())
	maps.Copy(w.Header(), header)
}

// rewrite changes the URL of a request to that of the engine, with a version that the engine supports. A request
// without a version stays without one. rewrite removes RawPath, so that the engine gets the same path as the router.
func (e *Engine) rewrite(out *http.Request) {
	out.URL.RawPath = ""
	out.URL.Scheme, out.URL.Host, out.Host = "http", "docker", "docker"
	out.URL.Path = e.VersionPrefix(out.Context()) + out.URL.Path
}

func (e *Engine) handleError(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() != nil {
		w.WriteHeader(wire.StatusClientClosed) // without it, a client that still reads would get 200
		return
	}
	e.log.Warn("request to the Docker Engine failed", "path", r.URL.Path, "error", err)
	wire.ReplyError(w, e.down(err))
}

type vettedKey struct{}

// Vetted marks a request that a handler has found harmless. The engine gets no others, unless they are an admin's.
func Vetted(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), vettedKey{}, true))
}

func admit(r *http.Request) error {
	if r.Context().Value(vettedKey{}) != nil {
		return nil
	}
	return wire.Require(r, access.Administer)
}
