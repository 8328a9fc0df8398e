package dashboard

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Limits for browser connections.
const (
	// maxConnections limits concurrent connections. Further ones wait. A manager serves at most 256 dashboard streams.
	maxConnections = 500
	// maxStreams limits concurrent requests on an HTTP/2 connection. A browser shares one connection among all its tabs.
	maxStreams = 32
	// pagesAtOnce limits concurrent requests for the page's files per address. They need no login, and each uses a connection to
	// the API.
	pagesAtOnce = 16
	// readsAtOnce limits concurrent API requests per restricted user, excluding streams. The API holds a whole list in memory while it is
	// read.
	readsAtOnce   = 4
	maxHeaders    = 64 << 10 // in bytes
	headerTimeout = 10 * time.Second
	idleTimeout   = 2 * time.Minute
	// sweepInterval is how often expired sessions are removed, and the file of users is checked.
	sweepInterval = time.Second / 2
)

// Config configures a Server.
type Config struct {
	// Dial connects to the API.
	Dial func(context.Context) (net.Conn, error)
	// APIVersion is the version of Docker's API for shells.
	APIVersion string
	// Cluster is the name that the page shows for the cluster.
	Cluster string
	// Users lists who may log in. If it is nil, there is no login, and loginLink starts a session for Owner.
	Users *Users
	Owner User
	// External is the URL of a reverse proxy that terminates TLS, or nil.
	External *url.URL
	// TLS encrypts the connections. If it is nil, the server speaks plain HTTP.
	TLS *tls.Config
	// Log records logins and changes, with the user's name.
	Log *slog.Logger
}

// Server serves the dashboard.
type Server struct {
	Config
	api       *http.Transport
	sessions  *sessions
	attempts  *attempts
	rejectLog rate.Sometimes // rate-limits the log message about too many login attempts
	awayLog   rate.Sometimes // the same for that about an unreachable cluster
	// pages limits concurrent requests for the page's files per address. reads limits concurrent API requests per restricted user.
	pages, reads *clientSemaphore
	hashing      chan struct{} // semaphore that allows one password comparison at a time
	link         link
	registered   atomic.Bool // false if the users must be sent to the cluster again
}

// New returns a server. It does not connect to the API yet.
func New(c Config) *Server {
	s := &Server{
		Config: c, attempts: newAttempts(), rejectLog: rate.Sometimes{Interval: loginInterval},
		pages: newClientSemaphore(pagesAtOnce), reads: newClientSemaphore(readsAtOnce), hashing: make(chan struct{}, 1),
	}
	s.awayLog.Interval = time.Minute
	s.sessions = &sessions{idle: sessionIdle, total: sessionTotal, valid: s.valid, byToken: map[string]*session{}}
	if c.Users == nil { // the session lasts until the process exits
		s.sessions.idle, s.sessions.total = math.MaxInt64, math.MaxInt64
	}
	s.api = &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return c.Dial(ctx) },
		DisableCompression:  true, // a compressed stream would be delayed
		MaxIdleConnsPerHost: 8,
		IdleConnTimeout:     idleTimeout,
	}
	return s
}

// serve handles requests on l until ctx ends. It closes l and returns when every handler has returned.
func (s *Server) serve(ctx context.Context, l net.Listener) error {
	requests, cancel := context.WithCancel(ctx)
	defer cancel()
	var handlers sync.WaitGroup // http.Server does not wait for WebSocket handlers
	srv := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			handlers.Add(1)
			defer handlers.Done()
			s.ServeHTTP(w, r)
		}),
		BaseContext:       func(net.Listener) context.Context { return requests },
		ConnContext:       withOwner,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaders,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxStreams},
		ErrorLog:          slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
	}
	handlers.Go(func() { s.sessions.sweep(requests) })
	handlers.Go(func() { s.keepRegistered(requests) })
	defer context.AfterFunc(ctx, func() { _ = srv.Close() })() // streams never end by themselves
	err := s.listen(srv, netutil.LimitListener(l, maxConnections))
	cancel()
	handlers.Wait()
	s.api.CloseIdleConnections()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

func (s *Server) listen(srv *http.Server, l net.Listener) error {
	if s.TLS == nil {
		return srv.Serve(l)
	}
	srv.TLSConfig = s.TLS
	return srv.ServeTLS(l, "", "")
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w, finish := withWriteTimeout(w)
	defer finish()
	secure(w.Header())
	r = cleanPath(r)
	err := s.check(r)
	if err == nil {
		err = s.route(w, r)
	}
	if err != nil {
		wire.ReplyError(w, err)
	}
}

// cleanPath returns the request with its path decoded and free of double slashes and dot segments. Access checks and the API both
// see this path, so an alternative spelling cannot bypass the checks.
func cleanPath(r *http.Request) *http.Request {
	out := r.WithContext(r.Context())
	out.URL = &url.URL{Path: path.Clean("/" + r.URL.Path), RawQuery: r.URL.RawQuery}
	return out
}

// route calls the handler for a request.
func (s *Server) route(w http.ResponseWriter, r *http.Request) error {
	switch target, isAPI := strings.CutPrefix(r.URL.Path, "/api/"); {
	case isAPI:
		return s.withSession(r, func(r *http.Request, u User) error { return s.serveAPI(w, r, u, "/"+target) })
	case r.URL.Path == "/shell":
		return s.withSession(r, func(r *http.Request, u User) error { return s.serveShell(w, r, u) })
	case r.URL.Path == "/session":
		return s.serveSession(w, r)
	case r.Method != http.MethodGet:
		return fault.New(http.StatusMethodNotAllowed, "the page can only be read")
	case r.URL.Path == "/" && r.URL.Query().Has(linkParameter):
		return s.openLink(w, r)
	}
	return s.servePage(w, r)
}
