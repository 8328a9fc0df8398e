package proxy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/meshd/routing/route"
)

const (
	// relayTime is how long the replaced process may take to apply a new state.
	relayTime = 2 * time.Second
	// maxState is the maximum size of a state as JSON. A state with 10,000 services is about 10 MB.
	maxState = 256 << 20
	// maintenance is the interval between calls of maintain.
	maintenance = time.Second
	// endTime is the grace period for requests in flight at shutdown.
	endTime = 10 * time.Second
)

// run serves until ctx is done or the process is no longer needed.
func (p *Proxy) run(ctx context.Context) error {
	confirm, err := p.takeOver(ctx)
	if err != nil {
		return fmt.Errorf("take over from the running proxy: %w", err)
	}
	control, err := p.listenControl()
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /state", p.handleState)
	mux.HandleFunc("GET /status", p.handleStatus)
	mux.HandleFunc("GET /vitals", p.handleVitals)
	mux.HandleFunc("POST /certificates/{command}", p.handleCommand)
	mux.Handle("GET /metrics", p.metricsHandler())
	mux.HandleFunc("GET /requests", p.handleRequests)
	mux.HandleFunc("GET "+routing.UsePath, p.handleUse)
	mux.Handle("GET "+recent.Path, &p.recent)
	mux.HandleFunc("POST /handover", p.handleHandover)
	mux.HandleFunc("GET /unserved", p.handleUnserved)
	stop := &stopping{proxy: p, asked: ctx.Done()}
	mux.Handle("GET /stopping", stop)
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: headerTime}
	srv.SetKeepAlivesEnabled(false) // the next request may be for another process
	ended := make(chan error, 1)
	go func() { ended <- srv.Serve(control) }()
	defer srv.Close()
	if confirm != nil {
		confirm()
	}
	p.cfg.Logger.Info("HTTP proxy started", "version", p.cfg.Version, "socket", p.cfg.Socket, "replaces", p.predecessor)
	tick := time.NewTicker(maintenance)
	defer tick.Stop()
	for {
		select {
		case err := <-ended:
			return err
		case <-ctx.Done():
			p.awaitSuccessor(stop)
			return p.end()
		case <-p.recheck.C:
			p.mu.Lock()
			p.tendCallers(idleTime)
			p.mu.Unlock()
		case <-tick.C:
			if p.maintain() {
				return p.end()
			}
		}
	}
}

// maintain flushes the access log, closes expired backend connections and retries failed listeners. It reports whether the
// process is no longer needed.
func (p *Proxy) maintain() (done bool) {
	if l := p.access.Load(); l != nil {
		l.Flush()
	}
	for _, b := range p.view.Load().backends {
		b.client.Clean()
	}
	p.closeMoved()
	p.recent.Prune()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tendCallers(idleTime)
	idle := p.clients.Idle() && len(p.callers) == 0
	if p.leaving.Load() {
		return idle
	}
	for b, l := range p.listeners {
		p.open(b, l)
	}
	p.checkPorts()
	return !p.idleSince.IsZero() && time.Since(p.idleSince) > idleExit && idle
}

// end shuts down gracefully: it stops accepting connections and waits up to endTime for requests in flight.
func (p *Proxy) end() error {
	ctx, cancel := context.WithTimeout(context.Background(), endTime)
	defer cancel()
	p.leaving.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.certs.Stop()
	defer os.Remove(p.oldSocket(os.Getpid())) // exists if another process has taken over
	for _, l := range p.listeners {
		l.refuse()
	}
	var calls sync.WaitGroup
	calls.Go(func() { p.endCalls(ctx) })
	defer calls.Wait()
	_ = p.quic.Shutdown(ctx)
	err := errors.Join(p.plain.Shutdown(ctx), p.secure.Shutdown(ctx))
	for _, l := range p.listeners {
		l.close()
	}
	if l := p.access.Load(); l != nil {
		l.Flush()
	}
	return err
}

func (p *Proxy) handleState(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxState))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var s routing.State
	if err := json.Unmarshal(body, &s); err != nil {
		http.Error(w, "the state is no JSON: "+err.Error(), http.StatusBadRequest)
		return
	}
	// A replaced proxy may still get requests on existing connections, so its successor relays each state to it.
	relayed := r.URL.Query().Has("relayed")
	ctx, cancel := context.WithTimeout(r.Context(), relayTime)
	defer cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leaving.Load() && !relayed {
		http.Error(w, "another process has taken over; repeat the request", http.StatusServiceUnavailable)
		return
	}
	p.apply(ctx, s)
	if err := p.relay(ctx, body); err != nil {
		p.cfg.Logger.Warn("the replaced proxy does not take the new state", "error", err)
	}
	w.WriteHeader(http.StatusNoContent)
}

// relay sends a state to the process that this one replaced, if that process is still draining.
func (p *Proxy) relay(ctx context.Context, body []byte) error {
	if p.predecessor == "" {
		return nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://proxy/state?relayed", bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := controlClient(p.predecessor).Do(req)
	if errors.Is(err, unix.ECONNREFUSED) || errors.Is(err, unix.ENOENT) {
		_ = os.Remove(p.predecessor)
		p.predecessor = ""
		return nil
	}
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusNoContent {
		return fmt.Errorf("its response is %s", res.Status)
	}
	return nil
}

func controlClient(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
}

// handleStatus reports the proxy's status. With the host and path parameters, it includes only the matching route.
func (p *Proxy) handleStatus(w http.ResponseWriter, r *http.Request) {
	v, asked := p.view.Load(), r.URL.Query()
	places := v.table.Places()
	if asked.Has("host") {
		places = func(yield func(*route.Place) bool) {
			if at := v.table.Match(strings.ToLower(asked.Get("host")), cmp.Or(asked.Get("path"), "/")); at != nil {
				yield(at)
			}
		}
	}
	w.Header().Set("Content-Type", "application/json")
	s := p.status(v, places)
	s.Root = p.certs.Root(r.Context())
	_ = json.NewEncoder(w).Encode(s)
}

func (p *Proxy) status(v *view, places iter.Seq[*route.Place]) routing.Status {
	s := routing.Status{Version: p.cfg.Version, PID: os.Getpid(), Problems: slices.Clone(v.problems)}
	if err := p.access.Load().Problem(); err != nil {
		s.Problems = append(s.Problems, routing.Problem{Text: fmt.Sprintf("requests are not logged: %v", err)})
	}
	p.mu.Lock()
	for b, l := range p.listeners {
		out := routing.Listener{Address: b.Address, TLS: b.TLS}
		if l.err != nil {
			out.Problem = l.err.Error()
		}
		s.Listeners = append(s.Listeners, out)
	}
	p.mu.Unlock()
	for at := range places {
		for _, t := range v.places[at].targets {
			r := routing.Route{Host: at.Host, Path: at.Path, Redirect: at.Redirect, Service: t.service.ID,
				ServiceName: t.service.Name, Name: t.Name, Weight: t.Weight, Problem: t.problem}
			r.Steps, r.Answers, r.Sleeping = t.steps(v.places[at]), !t.Forwards(), t.sleep.Sleeping
			r.Certificate = routing.CertificateNone
			if !t.Plain && len(v.state.HTTPS) > 0 {
				r.Certificate, r.CertificateProblem = p.certs.Describe(at.Host)
				r.Validity = p.certs.Validity(at.Host)
			}
			if r.Problem == "" {
				r.Problem = t.handshakeProblem()
			}
			for _, b := range t.backends {
				r.Tasks = append(r.Tasks, routing.RouteTask{Name: b.name, Address: b.addr, Healthy: t.isHealthy(b.backend), Requests: b.active.Load()})
			}
			s.Routes = append(s.Routes, r)
		}
	}
	return s
}
