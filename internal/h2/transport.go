package h2

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

// redialDelay is how long a request waits for the connection that another request has dialed, before it dials itself. net/http
// hands that connection over at once, unless the first write on it fails.
const redialDelay = time.Second

// errNotNeeded ends a dial whose request no longer waits for it. No caller sees it.
var errNotNeeded = errors.New("the request needs no connection")

// A Dialer returns a connection that is ready for HTTP/2. For https, the connection has the ConnectionState method of tls.Conn.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// Transport is an HTTP/2 client that has at most one dial in progress for each address. If the dial fails, all requests that wait
// for it get its error. If all connections are full, it dials another one.
//
// A plain http.Transport dials once for each waiting request, and closes all but one of the connections. With MaxConnsPerHost, it
// still repeats a failed dial for each of them.
type Transport struct {
	base *http.Transport
	dial Dialer

	mu    sync.Mutex
	dials map[string]*attempt // in progress, by address
}

// attempt is the result of a dial. err is valid after done is closed.
type attempt struct {
	done chan struct{}
	err  error
}

// NewTransport returns a Transport with the limits and timeouts of base. It takes base over, and sets its protocols and dialers.
func NewTransport(base *http.Transport, dial Dialer) *Transport {
	t := &Transport{base: base, dial: dial, dials: map[string]*attempt{}}
	base.Protocols, base.DialContext, base.DialTLSContext = protocols(), t.shareDial, t.shareDial
	return t
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &waiter{}
	defer w.end()
	ctx := httptrace.WithClientTrace(context.WithValue(r.Context(), waiterKey{}, w), &httptrace.ClientTrace{
		GetConn: func(string) { w.begin() },
		GotConn: func(httptrace.GotConnInfo) { w.end() },
	})
	return t.base.RoundTrip(r.WithContext(ctx))
}

// CloseIdleConnections closes the connections that carry no request.
func (t *Transport) CloseIdleConnections() { t.base.CloseIdleConnections() }

// shareDial dials, unless a dial to addr is in progress. In that case it only waits, because net/http gives a new HTTP/2 connection
// to all requests that wait for one.
func (t *Transport) shareDial(ctx context.Context, _, addr string) (net.Conn, error) {
	w, _ := ctx.Value(waiterKey{}).(*waiter) // a dial has the context values of its request
	for {
		ended := w.current()
		if ended == nil {
			return nil, errNotNeeded
		}
		a, first := t.join(addr)
		if first {
			conn, err := t.dial(ctx, addr)
			t.finish(addr, a, err)
			return conn, err
		}
		select {
		case <-ended:
			return nil, errNotNeeded
		case <-a.done:
		}
		if a.err != nil {
			return nil, a.err
		}
		select {
		case <-ended:
			return nil, errNotNeeded
		case <-time.After(redialDelay):
		}
	}
}

// join returns the dial to addr that is in progress. If first is set, it is a new one, which the caller must make and finish.
func (t *Transport) join(addr string) (a *attempt, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.dials[addr]; a != nil {
		return a, false
	}
	a = &attempt{done: make(chan struct{})}
	t.dials[addr] = a
	return a, true
}

func (t *Transport) finish(addr string, a *attempt, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.dials, addr)
	a.err = err
	close(a.done)
}

type waiterKey struct{}

// waiter tracks whether a request waits for a connection. A request that is retried waits more than once.
type waiter struct {
	mu    sync.Mutex
	ended chan struct{}
}

func (w *waiter) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended == nil {
		w.ended = make(chan struct{})
	}
}

func (w *waiter) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended != nil {
		close(w.ended)
		w.ended = nil
	}
}

// current returns a channel that is closed when the wait ends, or nil if the request does not wait.
func (w *waiter) current() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ended
}
