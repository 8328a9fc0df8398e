package h2

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	dialTime   = 100 * time.Millisecond
	maxStreams = 20
)

// rig is a Transport in virtual time. Each of its connections has a server that keeps responses open.
type rig struct {
	*testing.T
	client *Transport
	dials  atomic.Int32
}

// newRig calls fault, if there is one, with the number and the client's end of each new connection. Its error fails the dial.
func newRig(t *testing.T, fault func(n int32, conn net.Conn) error) *rig {
	r := &rig{T: t}
	r.client = NewTransport(&http.Transport{}, func(context.Context, string) (net.Conn, error) {
		n := r.dials.Add(1)
		time.Sleep(dialTime)
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close() })
		Serve(t.Context(), holdingServer(), far)
		if fault != nil {
			return near, fault(n, near)
		}
		return near, nil
	})
	return r
}

func holdingServer() *http.Server {
	return &http.Server{
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: maxStreams},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}),
	}
}

// start sends n requests, and returns a function that waits for their responses, and returns the errors.
func (r *rig) start(ctx context.Context, n int) (failures func() []error) {
	results := make(chan error, n)
	for range n {
		go func() {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://server/", nil)
			_, err := r.client.RoundTrip(req)
			results <- err
		}()
	}
	synctest.Wait()
	return func() (errs []error) {
		for range n {
			if err := <-results; err != nil {
				errs = append(errs, err)
			}
		}
		return errs
	}
}

func (r *rig) want(errs []error, failures int, dials int32) {
	r.Helper()
	time.Sleep(time.Minute) // late dials count too
	if len(errs) != failures || r.dials.Load() != dials {
		r.Errorf("%d dials and the errors %v, want %d dials and %d errors", r.dials.Load(), errs, dials, failures)
	}
}

func TestRequestsShareDialsUntilTheConnectionIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		r.want(r.start(t.Context(), maxStreams)(), 0, 1)
		r.want(r.start(t.Context(), maxStreams)(), 0, 2)
	})
}

func TestRequestsShareFailedDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		r := newRig(t, func(int32, net.Conn) error { return refused })
		errs := r.start(t.Context(), 10)()
		r.want(errs, 10, 1)
		for _, err := range errs {
			if !errors.Is(err, refused) {
				t.Errorf("got %v, want the error of the dial", err)
			}
		}
		r.want(r.start(t.Context(), 1)(), 1, 2)
	})
}

func TestDialOutlivesItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		ctx, cancel := context.WithCancel(t.Context())
		first := r.start(ctx, 1)
		others := r.start(t.Context(), 10)
		cancel()
		r.want(first(), 1, 1)
		r.want(others(), 0, 1)
	})
}

func TestRequestsRedialAfterBrokenConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, func(n int32, conn net.Conn) error {
			if n == 1 {
				conn.Close()
			}
			return nil
		})
		r.want(r.start(t.Context(), 10)(), 1, 2)
	})
}

func TestServeClosesConnectionWithoutPreface(t *testing.T) {
	for _, sent := range []string{"", "GET / HTTP/1.1\r\nHost: server\r\n\r\n"} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			began := time.Now()
			ended := Serve(t.Context(), holdingServer(), far)
			go io.WriteString(near, sent)
			got, _ := io.ReadAll(near)
			<-ended
			if took := time.Since(began); len(got) > 0 || took > prefaceTimeout {
				t.Errorf("%q: got %q after %v, want nothing within %v", sent, got, took, prefaceTimeout)
			}
		})
	}
}
