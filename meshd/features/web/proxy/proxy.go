// Package proxy is the HTTP reverse proxy. It serves HTTP and HTTPS for the services that enable it with labels, and balances the requests
// between services, which the code names calls (calls.go).
//
// The proxy runs as a separate process on each node, so that connections survive restarts of meshd. cmd/meshd-http calls [Run], and meshd
// sends the desired state over a unix socket (control.go). A new state restarts no server or listener, because every request looks up its
// route in the current view (view.go). A new proxy process takes over the listeners of the old one, which then drains (handover.go).
//
// For each request, serve.go finds the route and enforces its restrictions, and target.go picks a task. forward.go sends the request and
// retries it, and response.go copies the response to the client.
//
//   - Package http1 is the HTTP/1 server, and package upstream is the HTTP/1 client.
//   - Package clients limits each client, and package login verifies passwords and client certificates.
//   - Package inside has the sockets in the network namespaces of containers that make calls.
//   - Package replay keeps request bodies for retries.
//   - Package stall detects unresponsive clients, and package pulse detects unresponsive tasks.
//   - Package coalesce joins the small writes of HTTP/2.
//
// Certificates and HTTP/3 come from the libraries that Caddy uses. Caddy's server and reverse proxy are not used. Compared with net/http
// and httputil, they took about 1.5 times the CPU time for a small response, four times the binary size and three times the idle memory.
//
// # Limits
//
//   - WebSockets use HTTP/1.1 on both sides, even if the route's protocol is h2c.
//   - If one route of a host needs a client certificate, the whole host asks for one, and resumes no TLS sessions.
//   - The proxy neither guesses a Content-Type nor staples OCSP responses.
package proxy

import (
	"context"
	"crypto/tls"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/certificates"
	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/features/web/proxy/stall"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/meshd/routing/recent"
)

// Config configures a proxy.
type Config struct {
	// Socket is the path of the control socket for meshd. If a proxy already serves it, the new one takes over its listeners.
	Socket string
	// Storage holds ordered certificates, their keys and challenge responses. All nodes share it.
	Storage certmagic.Storage
	// Wake asks for a sleeping service to run. It is optional.
	Wake    func(ctx context.Context, service, cause string) error
	Version string
	Logger  *slog.Logger
}

// Proxy is an http.Handler for all hosts.
type Proxy struct {
	cfg     Config
	view    atomic.Pointer[view]
	certs   *certificates.Provider
	access  atomic.Pointer[accessLog]
	clients *clients.Counter
	limits  overlimit.Counter
	streams streams
	figures measure.Table
	recent  recent.Log

	plain, secure *http1.Server
	quic          *h3Server

	mu          sync.Mutex // held while the state changes
	listeners   map[binding]*listener
	callers     map[callerKey]*caller
	inherited   map[callerKey][]net.Listener                 // from the predecessor, until they are served
	unserved    atomic.Pointer[map[string]routing.CallFault] // the callers without a listener, by task
	recheck     *time.Timer                                  // fires when closed ports of callees are probed again
	idleSince   time.Time                                    // since when there have been no services, or zero
	predecessor string                                       // the socket of the proxy that this one has replaced, or empty
	leaving     atomic.Bool
	moved       map[netip.Addr]time.Time // since when an address has been in State.Moved; only maintain uses it
}

// idleExit is how long the process keeps running without any service.
const idleExit = time.Minute

// Run serves until ctx is done, another process takes over, or no service needs the proxy any more.
func Run(ctx context.Context, cfg Config) error {
	p, err := newProxy(cfg)
	if err != nil {
		return err
	}
	return p.run(ctx)
}

func newProxy(cfg Config) (*Proxy, error) {
	p := &Proxy{cfg: cfg, listeners: map[binding]*listener{}, idleSince: time.Now()}
	p.clients = clients.NewCounter(&p.limits)
	p.callers, p.inherited = map[callerKey]*caller{}, map[callerKey][]net.Listener{}
	p.recheck = time.NewTimer(idleExit)
	p.streams.open = map[*admission]func(){}
	var err error
	if p.certs, err = certificates.New(cfg.Storage, cfg.Logger); err != nil {
		return nil, err
	}
	p.view.Store(newView(routing.State{}, nil))

	encryption := &tls.Config{
		GetCertificate: p.certs.Get, MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1", acmez.ACMETLS1Protocol},
		// Omit P-384 and P-521: some clients would choose them, which doubles the CPU time of a handshake.
		CurvePreferences: []tls.CurveID{tls.X25519MLKEM768, tls.X25519, tls.CurveP256},
	}
	encryption.GetConfigForClient = p.askForCertificates(encryption.Clone())
	plain, secure := p.server(), p.server()
	plain.Protocols.SetUnencryptedHTTP2(true) // for gRPC without TLS
	secure.TLSConfig = encryption.Clone()     // the server changes it when it sets up HTTP/2, in another goroutine
	p.plain, p.secure = http1.New(plain), http1.New(secure)
	p.plain.Unreadable, p.secure.Unreadable = p.countUnreadable, p.countUnreadable
	p.plain.MaxHead, p.secure.MaxHead = maxHeader, maxHeader
	p.quic = newH3Server(func() *http3.Server {
		return &http3.Server{
			Handler: p, TLSConfig: http3.ConfigureTLSConfig(encryption.Clone()), MaxHeaderBytes: maxDecoded, IdleTimeout: idleTime,
			QUICConfig:  &quic.Config{MaxIncomingStreams: maxStreams, HandshakeIdleTimeout: headerTime, MaxIdleTimeout: idleTime, KeepAlivePeriod: pingTime},
			Logger:      slog.New(slog.DiscardHandler),
			ConnContext: p.clients.Accept,
		}
	})
	return p, nil
}

func (p *Proxy) server() *http.Server {
	s := &http.Server{
		Handler: p, ReadHeaderTimeout: headerTime, WriteTimeout: stall.StreamTime, IdleTimeout: idleTime, MaxHeaderBytes: maxDecoded,
		ConnState: p.clients.Track, ErrorLog: log.New(panics{p.cfg.Logger}, "", 0), Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrame, WriteByteTimeout: stall.Time},
	}
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetHTTP2(true)
	return s
}

// panics is an error log that keeps only handler panics. The server would also log every aborted handshake.
type panics struct{ *slog.Logger }

// Write implements io.Writer.
func (p panics) Write(text []byte) (int, error) {
	if strings.Contains(string(text), ": panic serving ") { // of HTTP/1 and HTTP/2
		p.Error("request failed", "error", string(text))
	}
	return len(text), nil
}

// set applies a new state. When it returns, no new request goes to a task that is gone or draining.
func (p *Proxy) set(ctx context.Context, s routing.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.apply(ctx, s)
}

func (p *Proxy) apply(ctx context.Context, s routing.State) {
	before := p.view.Load()
	now := newView(s, before)
	for _, t := range now.targets {
		if t.health != nil {
			t.health.set(t.backends)
		}
	}
	if !p.leaving.Load() { // after a handover, the new process listens and orders certificates
		p.certs.Set(now.want)
	}
	p.logTo(s.AccessLog)
	p.view.Store(now)
	close(before.replaced)
	p.streams.review(now)
	if !p.leaving.Load() {
		p.listen(s)
	}

	var gone []*backend
	for d, b := range before.backends {
		if now.backends[d] != b {
			b.close()
			gone = append(gone, b)
		}
	}
	settled, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	for _, b := range gone {
		b.settle(settled)
	}
	p.tendCallers(idleTime)
	for key, t := range before.targets {
		if t.health != nil && (now.targets[key] == nil || now.targets[key].health != t.health) {
			t.health.set(nil)
		}
	}
	if s.Needed() {
		p.idleSince = time.Time{}
	} else if p.idleSince.IsZero() {
		p.idleSince = time.Now()
	}
}

// advertise announces HTTP/3 to HTTP/1 and HTTP/2 clients in the Alt-Svc header.
func (p *Proxy) advertise(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor < 3 && !p.leaving.Load() {
		_ = p.quic.SetQUICHeaders(w.Header()) // fails while there is no listener
	}
}

// logTo switches the access log to path. An empty path disables it.
func (p *Proxy) logTo(path string) {
	old := p.access.Load()
	if old != nil && old.Path == path || old == nil && path == "" {
		return
	}
	var next *accessLog
	if path != "" {
		next = &accessLog{Path: path}
		next.Flush()
	}
	p.access.Store(next)
	if old != nil {
		old.Flush()
	}
}
