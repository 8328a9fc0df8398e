package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"path"
	"runtime/debug"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/builds"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/hide"
	"github.com/meshd/meshd/meshd/api/hijack"
	"github.com/meshd/meshd/meshd/api/nodes"
	"github.com/meshd/meshd/meshd/api/wire"
)

// ServeHTTP implements http.Handler. Each request has an ID, which is in the log, in the
// audit log and in the response.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.authenticate(w, r) }

// serve calls handler with a clean path, and writes the request to the audit log if necessary.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, handler http.HandlerFunc) {
	w.Header().Set(audit.RequestID, rand.Text()[:12])
	// net/http reads the rest of the body before it sends the response. The deadline limits the time for
	// that. The server resets it before the next request.
	defer func() { _ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.bodyTimeout)) }()
	s.audit.Record(w, cleanPath(r), handler)
}

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if p == http.ErrAbortHandler { //nolint:errorlint // a sentinel panic value, not an error chain
			panic(p)
		}
		id := w.Header().Get(audit.RequestID)
		s.log.Error("panic in an API handler", "request", id, "method", r.Method, "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
		s.replyError(w, r, fault.New(http.StatusInternalServerError, "internal error of meshd; see this node's log for details of request %s", id))
	}()
	s.engine.SetHeaders(w.Header())
	w.Header().Set("Server", "meshd/"+s.version+" (linux)")
	wire.RecodeAuth(r)
	if err := s.dispatch(w, r); err != nil {
		s.replyError(w, r, err)
	}
}

// replyError sends an error to the client, and logs it if it may be a fault of meshd.
func (s *Server) replyError(w http.ResponseWriter, r *http.Request, err error) {
	f := fault.Of(err)
	if f.Status >= http.StatusInternalServerError && errors.Is(r.Context().Err(), context.Canceled) {
		w.WriteHeader(wire.StatusClientClosed) // that is the cause, whatever the error says
		return
	}
	if f.Status >= http.StatusInternalServerError && f.Status != http.StatusServiceUnavailable && f.Status != http.StatusNotImplemented {
		s.log.Error("API request failed", "request", w.Header().Get(audit.RequestID), "method", r.Method, "path", r.URL.Path, "error", err)
	}
	wire.ReplyError(w, err)
}

// cleanPath returns the request with a decoded path without double slashes, dot segments
// or a trailing slash. The router, the audit log and the engine all get this path, so that
// another spelling cannot bypass the router. The engine's router decodes and cleans paths
// in the same way before it looks for a route.
func cleanPath(r *http.Request) *http.Request {
	clean := &url.URL{RawQuery: r.URL.RawQuery}
	if strings.HasPrefix(r.URL.Path, "/") {
		clean.Path = wire.PlainVersion(path.Clean(r.URL.Path))
	}
	if _, rest, _ := wire.SplitVersion(clean.Path); rest == "/debug/pprof" && strings.HasSuffix(r.URL.Path, "/") {
		clean.Path += "/" // the only route of the engine that needs it
	}
	out := r.WithContext(r.Context())
	out.URL = clean
	return out
}

// TaskEngine returns a handler for requests of managers to this node's engine. It accepts
// only those that pass engine.CheckTaskRequest.
func (s *Server) TaskEngine() http.Handler {
	return http.StripPrefix(nodes.EnginePath, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.serve(w, r, func(w http.ResponseWriter, r *http.Request) {
			if err := s.engine.CheckTaskRequest(r); err != nil {
				s.replyError(w, r, err)
				return
			}
			s.handle(w, r)
		})
	}))
}

// swarmSegments are the first path segments of requests for the swarm. The engine has its own
// swarm mode, which clients must not reach through this server. Requests below these segments
// are therefore never forwarded, even if they have no route.
var swarmSegments = map[string]bool{"swarm": true, "nodes": true, "services": true, "tasks": true, "secrets": true, "configs": true}

// dispatch calls the handler for a request with a clean path.
func (s *Server) dispatch(w http.ResponseWriter, r *http.Request) error {
	if !s.anyOrigin {
		if err := rejectWebPages(r); err != nil {
			return err
		}
	}
	if engine.IsGRPC(r) {
		return s.engine.Forward(w, r)
	}
	v, rest, versioned := wire.SplitVersion(r.URL.Path)
	if rest == "" { // a CONNECT request, or a URL without a path
		return fault.New(http.StatusNotFound, "page not found")
	}
	if err := wire.RejectVersion(rest); err != nil {
		return err
	}
	if versioned {
		byEngine, err := s.checkVersion(r, v, rest)
		if byEngine {
			return s.engine.Forward(w, r)
		}
		if err != nil {
			return err
		}
		r = wire.AtVersion(r, v)
		s.engine.SetHeaders(w.Header()) // the check may have learned of another engine
	}
	r.URL = &url.URL{Path: rest, RawQuery: r.URL.RawQuery}
	w, err := hide.Passwords(w, r)
	if err != nil {
		return err
	}
	if !versioned && nodes.ForNode(rest) {
		return s.route(w, nodes.WithoutVersion(r))
	}
	if r.Context().Value(readerKey{}) != nil { // names must not lead to the containers of other nodes
		return s.route(w, r)
	}
	if r, err = s.tasks.Resolve(r); err != nil {
		return err
	}
	return s.stacks.Serve(w, r, wire.ConnOf(r))
}

// route calls the handler for a request whose path has no version.
func (s *Server) route(w http.ResponseWriter, r *http.Request) error {
	segments := strings.Split(r.URL.Path, "/")[1:]
	if err := s.engine.TranslateQuery(r, segments); err != nil {
		return err
	}
	if err := cmp.Or(builds.RefuseBuildx(r), hijack.CheckProtocol(w, r)); err != nil {
		return err
	}
	for _, rt := range s.routes {
		if rt.Match(r, segments) {
			return rt.Serve(w, r)
		}
	}
	if swarmSegments[strings.ToLower(segments[0])] {
		return fault.New(http.StatusNotFound, "page not found")
	}
	return s.engine.Forward(w, r)
}
