// Package guard authenticates API requests, and cancels a running request when its user loses access.
//
// [TakeProof] extracts a client's certificate or token, and [Guard.Identify] finds the user. [Guard.While] then watches the store for as
// long as the request runs.
//
// [ReaderFor] decides which requests a task may send through a read-only mount of Docker's socket. It allows what proxies, monitors and log
// viewers need, but gives no access to tokens, secrets, files or exec. It uses an allowlist, because GET requests can also read files and
// attach to containers.
package guard

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
	"weak"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// A manager accepts users for requestLease after it last knew that its store was up to date. Their open requests continue for
	// StreamLease, so that they outlast an election.
	requestLease, StreamLease = time.Second, 5 * time.Second
	// CheckEvery is the time between two checks of an open request.
	CheckEvery = 200 * time.Millisecond
	// attemptsPerSecond and attemptsBurst limit the invalid credentials from one address.
	attemptsPerSecond, attemptsBurst = 1, 30
)

// Guard recognizes users, and ends their requests when they lose access.
type Guard struct {
	node     member.Node
	attempts *rpc.RateLimiter
	// turn is held during a barrier, so that requests share it. synced is the last one that succeeded.
	turn   chan struct{}
	synced atomic.Pointer[barrier]
}

// barrier says when a store was up to date. A manager that starts again has another store, which is empty or old at first.
type barrier struct {
	of weak.Pointer[store.Store]
	at time.Time
}

func (g *Guard) current(c member.Control, upTo time.Time) bool {
	b := g.synced.Load()
	return b != nil && b.of.Value() == c.Store() && !b.at.Before(upTo)
}

// NewGuard returns a guard for the requests to a node.
func NewGuard(n member.Node) *Guard {
	return &Guard{node: n, attempts: rpc.NewRateLimiter(attemptsPerSecond, attemptsBurst), turn: make(chan struct{}, 1)}
}

// TakeProof returns what a client has presented. It removes a token from the request, which may go on to an engine or another node.
// Certificates count only at the port for users, whose clients start without a role.
func TakeProof(r *http.Request) (_ credential.Proof, found bool) {
	for _, header := range r.Header["Authorization"] {
		for word := range strings.FieldsSeq(header) {
			if strings.HasPrefix(word, credential.TokenPrefix) {
				r.Header.Del("Authorization")
				return credential.OfToken(word), true
			}
		}
	}
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || access.UserOf(r.Context()).Role.Valid() {
		return credential.Proof{}, false
	}
	return credential.OfCertificate(r.TLS.PeerCertificates[0]), true
}

// Identify returns the user who has presented a proof on a connection.
func (g *Guard) Identify(ctx context.Context, conn net.Conn, p credential.Proof) (access.User, error) {
	var c *store.Credential
	find, arrived, limited := func(v *store.View) { c = p.Find(v) }, time.Now(), false
	err := g.view(ctx, arrived.Add(-requestLease), find)
	if err == nil && c == nil { // another manager may have just issued it
		if limited = !g.attempts.Allow(rpc.SourceOf(conn)); limited {
			tick.Sleep(ctx, CheckEvery) // all attempts of this time share one barrier
		}
		err = g.view(ctx, arrived, find)
	}
	const invalid = `this credential has expired, was removed, or is not from this cluster: use "meshctl access login", or ask an admin for "meshctl access add"`
	switch {
	case err != nil:
		return access.User{}, err
	case c != nil:
		rpc.Authenticated(conn)
		return access.User{Name: c.Name, Role: access.Role(c.Role), Stacks: c.Stacks, Credential: c.ID}, nil
	case limited:
		return access.User{}, fault.New(http.StatusTooManyRequests, "too many attempts; "+invalid)
	}
	return access.User{}, fault.New(http.StatusUnauthorized, invalid)
}

// view calls fn with a state that has all changes up to a time.
func (g *Guard) view(ctx context.Context, upTo time.Time, fn func(*store.View)) error {
	c, ok := g.node.Manager()
	if !ok {
		return fault.New(http.StatusServiceUnavailable, "this node cannot check credentials, because it is not a working manager")
	}
	if !g.current(c, upTo) && !g.sync(ctx, c, upTo) {
		return fault.New(http.StatusServiceUnavailable, "this manager cannot check credentials, because it reaches no leader: try another manager, or its socket")
	}
	c.Store().View(fn)
	return nil
}

func (g *Guard) sync(ctx context.Context, c member.Control, upTo time.Time) bool {
	ctx, cancel := context.WithTimeout(ctx, StreamLease)
	defer cancel()
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return false
	}
	if start := time.Now(); !g.current(c, upTo) && c.Barrier(ctx) == nil {
		g.synced.Store(&barrier{weak.Make(c.Store()), start})
	}
	return g.current(c, upTo)
}

type releaseKey struct{}

// Release lets a request go on although its user loses access, which that request may have caused.
func Release(ctx context.Context) {
	if release, ok := ctx.Value(releaseKey{}).(context.CancelFunc); ok {
		release()
	}
}

// While returns a request as that of a user. It cancels the request and closes conn, which may be nil, when holds returns false for the
// whole store, or when this manager is cut off. The caller has checked holds, and calls done after the request.
func (g *Guard) While(r *http.Request, conn net.Conn, u access.User, holds func(*store.View) bool) (_ *http.Request, done func()) {
	return until(r, conn, u, func(ctx context.Context) { g.watch(ctx, holds) })
}

// until is like While, but ends the request when wait returns.
func until(r *http.Request, conn net.Conn, u access.User, wait func(context.Context)) (_ *http.Request, done func()) {
	// The request's own context ends when the client closes its half of the connection. A hijacked stream goes on after that.
	watch, release := context.WithCancel(context.Background())
	ctx, cancel := context.WithCancel(context.WithValue(access.WithUser(r.Context(), u), releaseKey{}, release))
	timer := time.AfterFunc(CheckEvery, func() {
		if wait(watch); watch.Err() != nil {
			return
		}
		if c, ok := conn.(*tls.Conn); ok {
			c.NetConn().Close() // TLS would wait for a client that does not read
		} else if conn != nil {
			conn.Close()
		}
		cancel()
	})
	return r.WithContext(ctx), func() { timer.Stop(); release(); cancel() }
}

// watch returns when ctx ends, holds returns false, or the lease has run out.
func (g *Guard) watch(ctx context.Context, holds func(*store.View) bool) {
	for ok, end := true, time.Now().Add(StreamLease-requestLease-CheckEvery); ; {
		lease, cancel := context.WithDeadline(ctx, end)
		if upTo := time.Now().Add(-requestLease); g.view(lease, upTo, func(v *store.View) { ok = holds(v) }) == nil {
			end = upTo.Add(StreamLease)
		}
		ok = ok && tick.Sleep(lease, CheckEvery)
		if cancel(); !ok {
			return
		}
	}
}
