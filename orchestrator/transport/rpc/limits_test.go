package rpc_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/net/http2"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
)

const port = "manager:2377"

// cluster is a manager on an in-memory network in virtual time.
type cluster struct {
	*testing.T
	ca      *certs.CA
	token   certs.Token
	network *rpctest.Network
	server  *rpc.Server
}

// inCluster runs a test against a manager's control port.
func inCluster(t *testing.T, test func(c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := certs.NewCA()
		noError(t, err)
		text, err := certs.NewToken(ca.CertPEM())
		noError(t, err)
		c := &cluster{T: t, ca: ca, network: rpctest.New()}
		c.token, err = certs.ParseToken(text)
		noError(t, err)
		c.server = rpc.NewServer(rpc.Config{
			Keeper: certstest.Keeper(t, ca, t.TempDir(), "m1", certs.RoleManager), Network: c.network.Host("manager"),
		})
		noError(t, c.server.Listen(port))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.server.Serve(ctx) }()
		defer func() {
			cancel()
			noError(t, <-done)
			time.Sleep(time.Minute) // data in transit arrives
		}()
		test(c)
	})
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// dial opens a connection without a certificate.
func (c *cluster) dial(from string, protos ...string) (*tls.Conn, error) {
	raw, err := c.network.Host(from).Dial(c.Context(), port)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, certs.JoinTLS(c.token, protos...))
	if err := conn.HandshakeContext(c.Context()); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// anonymous opens a connection for requests without a certificate.
func (c *cluster) anonymous(from string) *http.ClientConn {
	c.Helper()
	transport := &http.Transport{
		ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{StrictMaxConcurrentRequests: true},
		DialTLSContext: func(context.Context, string, string) (net.Conn, error) { return c.dial(from, "h2") },
	}
	cc, err := transport.NewClientConn(c.Context(), "https", port)
	noError(c.T, err)
	return cc
}

func (c *cluster) worker(name string) *rpc.Client {
	k := certstest.Keeper(c.T, c.ca, c.TempDir(), name, certs.RoleWorker)
	return rpc.NewClient(k).Over(c.network.Host(name))
}

func post(ctx context.Context, cc *http.ClientConn, path string, body io.Reader) (status int, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+port+path, body)
	if err != nil {
		return 0, err
	}
	resp, err := cc.RoundTrip(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, err
}

// echo reads the request and answers after release is closed.
func (c *cluster) echo(path string, release <-chan struct{}, reading *atomic.Int64, roles ...certs.Role) {
	c.server.Handle(path, func(w http.ResponseWriter, r *http.Request) {
		var in string
		err := rpc.Read(r, &in)
		if err != nil {
			rpc.Fail(w, err)
			return
		}
		if reading != nil {
			reading.Add(1)
			defer reading.Add(-1)
		}
		if release != nil {
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		rpc.Reply(w, nil)
	}, roles...)
}

func quoted(size int) io.Reader { return strings.NewReader(`"` + strings.Repeat("x", size) + `"`) }

// An overloaded manager answers late. Workers that reconnected then would overload it more.
func TestWorkersKeepConnectionsToSlowManagers(t *testing.T) {
	inCluster(t, func(c *cluster) {
		release := make(chan struct{})
		c.echo("/slow", release, nil, certs.RoleWorker)
		w := c.worker("w1")
		defer w.Close()
		time.AfterFunc(time.Second, func() { c.network.Part("w1", "manager") })
		time.AfterFunc(20*time.Second, func() {
			c.network.JoinAll()
			close(release)
		})
		noError(c.T, w.Call(c.Context(), port, "/slow", "", nil))
	})
}

func TestAnonymousRequestSize(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.echo("/open", nil, nil)
		cc := c.anonymous("a")
		defer cc.Close()
		if status, err := post(c.Context(), cc, "/open", quoted(32<<10)); err != nil || status != http.StatusOK {
			t.Errorf("32 KiB: %d, %v", status, err)
		}
		if status, err := post(c.Context(), cc, "/open", quoted(200<<10)); err == nil && status != http.StatusBadRequest {
			t.Errorf("200 KiB: %d", status)
		}
		// Without a Content-Length.
		cc = c.anonymous("a")
		defer cc.Close()
		if status, err := post(c.Context(), cc, "/open", io.MultiReader(quoted(200<<10))); err == nil && status != http.StatusBadRequest {
			t.Errorf("200 KiB of unknown length: %d", status)
		}
	})
}

func TestAnonymousStreams(t *testing.T) {
	inCluster(t, func(c *cluster) {
		var reading atomic.Int64
		release := make(chan struct{})
		c.echo("/open", release, &reading)
		cc := c.anonymous("a")
		defer cc.Close()
		synctest.Wait() // wait for the server's settings
		time.Sleep(time.Second)
		answers := make(chan error)
		const calls = 20
		for range calls {
			go func() {
				_, err := post(c.Context(), cc, "/open", quoted(1))
				answers <- err
			}()
		}
		time.Sleep(time.Second)
		if n := reading.Load(); n == 0 || n > 4 {
			t.Errorf("%d calls at a time", n)
		}
		close(release)
		for range calls {
			if err := <-answers; err != nil {
				t.Errorf("delayed request: %v", err)
			}
		}
	})
}

// The server does not wait for a caller that sends only a part of its request.
func TestRequestBodyTimeout(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.echo("/open", nil, nil)
		cc := c.anonymous("a")
		defer cc.Close()
		r, w := io.Pipe()
		defer w.Close()
		go io.WriteString(w, `"begin`)
		began := time.Now()
		ctx, cancel := context.WithTimeout(c.Context(), time.Hour)
		defer cancel()
		status, err := post(ctx, cc, "/open", r)
		if took := time.Since(began); took > time.Minute {
			t.Errorf("waited %v: %d, %v", took, status, err)
		}
	})
}

// A caller that does not read the answer does not block the handler.
func TestAnonymousCallTimeout(t *testing.T) {
	inCluster(t, func(c *cluster) {
		ended := make(chan struct{})
		c.server.Handle("/open", func(_ http.ResponseWriter, r *http.Request) {
			defer close(ended)
			<-r.Context().Done()
		})
		cc := c.anonymous("a")
		defer cc.Close()
		go post(c.Context(), cc, "/open", quoted(1))
		select {
		case <-ended:
		case <-time.After(time.Hour):
			t.Error("the request did not end within an hour")
			cc.Close()
			<-ended
		}
	})
}

func TestAnonymousBytes(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.echo("/open", nil, nil)
		cc := c.anonymous("a")
		defer cc.Close()
		for sent := 0; sent < 2<<20; sent += 32 << 10 {
			if _, err := post(c.Context(), cc, "/open", quoted(32<<10)); err != nil {
				return
			}
		}
		t.Error("2 MiB of requests were accepted on one connection")
	})
}

// The server allocates memory for a frame when it begins.
func TestFramesOfStrangersTakeLittleMemory(t *testing.T) {
	const conns = 20
	inCluster(t, func(c *cluster) {
		heap := func() uint64 {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return m.HeapAlloc
		}
		before := heap()
		for range conns {
			conn := mustDial(c, "stranger")
			defer conn.Close()
			_, err := io.WriteString(conn, http2.ClientPreface)
			noError(t, err)
			f := http2.NewFramer(conn, conn)
			noError(t, f.WriteSettings())
			_, err = conn.Write([]byte{0x0f, 0xff, 0xff, 0, 0, 0, 0, 0, 1}) // the header of 1 MiB of data, which never arrive
			noError(t, err)
		}
		time.Sleep(time.Second)
		if took := int64(heap()-before) / conns; took > 200<<10 {
			t.Errorf("each connection takes %d KiB", took>>10)
		}
	})
}

// One address cannot use all connections, and idle ones are replaced by new ones.
func TestAnonymousConnections(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.echo("/open", nil, nil)
		const limit = 128
		const tries = limit + 5
		open := func() (n int) {
			for range tries {
				if ping(mustDial(c, "crowd")) == nil {
					n++
				}
			}
			return n
		}
		if n := open(); n == 0 || n > limit {
			t.Errorf("%d of %d connections from one address were accepted", n, tries)
		}
		other := c.anonymous("other")
		defer other.Close()
		if status, err := post(c.Context(), other, "/open", quoted(1)); err != nil || status != http.StatusOK {
			t.Errorf("caller from another address: %d, %v", status, err)
		}
		time.Sleep(6 * time.Second)
		late := c.anonymous("crowd")
		defer late.Close()
		if status, err := post(c.Context(), late, "/open", quoted(1)); err != nil || status != http.StatusOK {
			t.Errorf("new caller from the same address: %d, %v", status, err)
		}
	})
}

func mustDial(c *cluster, from string) *tls.Conn {
	c.Helper()
	conn, err := c.dial(from, "h2")
	noError(c.T, err)
	return conn
}

// ping begins HTTP/2 on a connection, and waits for the answer to a PING frame. The connection stays open until the server closes it.
func ping(conn net.Conn) error {
	conn.SetDeadline(time.Now().Add(time.Second))
	defer func() {
		conn.SetDeadline(time.Time{})
		go func() {
			_, _ = io.Copy(io.Discard, conn)
			conn.Close()
		}()
	}()
	f := http2.NewFramer(conn, conn)
	_, err := io.WriteString(conn, http2.ClientPreface)
	err = errors.Join(err, f.WriteSettings(), f.WritePing(false, [8]byte{}))
	for err == nil {
		var frame http2.Frame
		frame, err = f.ReadFrame()
		if p, ok := frame.(*http2.PingFrame); ok && p.IsAck() {
			return nil
		}
	}
	return err
}

// Stalled handshakes are closed in favor of new ones.
func TestStalledHandshakesAreEvicted(t *testing.T) {
	inCluster(t, func(c *cluster) {
		closed := atomic.Int64{}
		const tries = 1500
		for range tries {
			raw, err := c.network.Host("crowd").Dial(c.Context(), port)
			noError(t, err)
			defer raw.Close()
			go func() {
				_, _ = raw.Read(make([]byte, 1))
				closed.Add(1)
			}()
		}
		time.Sleep(time.Second)
		if n := closed.Load(); n < 100 || n == tries {
			t.Errorf("%d of %d handshakes were closed", n, tries)
		}
		time.Sleep(2 * time.Second)
		conn, err := c.dial("crowd", "h2")
		noError(t, err)
		conn.Close()
	})
}

func TestHandshakeSize(t *testing.T) {
	inCluster(t, func(c *cluster) {
		raw, err := c.network.Host("a").Dial(c.Context(), port)
		noError(t, err)
		defer raw.Close()
		// A TLS client hello that announces 60 KB, in records of 16 KB.
		record := append([]byte{22, 3, 1, 0x40, 0}, make([]byte, 0x4000)...)
		copy(record[5:], []byte{1, 0, 0xea, 0x60})
		go func() {
			for range 3 {
				if _, err := raw.Write(record); err != nil {
					return
				}
			}
		}()
		began := time.Now()
		_, _ = io.Copy(io.Discard, raw)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the connection was closed after %v", took)
		}
	})
}

// Go's server would use HTTP/1.1 with a client that does not negotiate a protocol.
func TestUnknownProtocolsAreRejected(t *testing.T) {
	inCluster(t, func(c *cluster) {
		for _, protos := range [][]string{nil, {"http/1.1"}} {
			conn, err := c.dial("a", protos...)
			if err != nil {
				continue
			}
			fmt.Fprint(conn, "POST /open HTTP/1.1\r\nHost: m\r\nContent-Length: 0\r\n\r\n")
			if answer, _ := io.ReadAll(conn); len(answer) > 0 {
				t.Errorf("%v was answered: %q", protos, answer)
			}
			conn.Close()
		}
	})
}

func TestMessageSize(t *testing.T) {
	inCluster(t, func(c *cluster) {
		got := make(chan error, 1)
		c.server.Handle("/pour", func(w http.ResponseWriter, r *http.Request) {
			s, err := rpc.NewReceiver(w, r)
			if err != nil {
				got <- err
				return
			}
			defer s.Close()
			var text string
			for err == nil {
				err = s.Next(&text)
			}
			got <- err
		}, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		s, err := w.OpenSink(c.Context(), port, "/pour")
		noError(t, err)
		defer s.Close()
		noError(t, s.Send(strings.Repeat("x", 500<<10)))
		go s.Send(strings.Repeat("x", 8<<20))
		if err := <-got; err == nil || !strings.Contains(err.Error(), "larger than") {
			t.Errorf("message of 8 MiB: %v", err)
		}
	})
}

func TestConnectionsPerNode(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.echo("/report", nil, nil, certs.RoleWorker)
		k := certstest.Keeper(t, c.ca, t.TempDir(), "w", certs.RoleWorker)
		answered := 0
		for range 100 {
			client := rpc.NewClient(k).Over(c.network.Host("w"))
			defer client.Close()
			if client.Call(c.Context(), port, "/report", "x", nil) == nil {
				answered++
			}
		}
		if answered == 0 || answered > 50 {
			t.Errorf("%d of 100 connections from one node were accepted", answered)
		}
	})
}

// The client gives up if a manager accepts a stream request but does not answer.
func TestStreamAnswerTimeout(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.server.Handle("/mute", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		ctx, cancel := context.WithTimeout(c.Context(), time.Hour)
		defer cancel()
		if _, err := w.Open(ctx, port, "/mute", nil); !errdefs.IsUnavailable(err) {
			t.Errorf("open: %v", err)
		}
		if _, err := w.OpenSink(ctx, port, "/mute"); !errdefs.IsUnavailable(err) {
			t.Errorf("pour: %v", err)
		}
	})
}

func TestErrorTextsAreTruncated(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.server.Handle("/fail", func(w http.ResponseWriter, _ *http.Request) {
			rpc.Fail(w, rpc.Errorf(errdefs.ErrNotFound, "%s", strings.Repeat("\x01", 1<<20)))
		}, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		err := w.Call(c.Context(), port, "/fail", nil, nil)
		if !errdefs.IsNotFound(err) || len(err.Error()) > 100<<10 {
			t.Errorf("%d bytes, not found: %v", len(fmt.Sprint(err)), errors.Is(err, errdefs.ErrNotFound))
		}
	})
}

// Each stream may contain a part of the largest message, so the number of streams per node is
// limited.
func TestStreamsPerNode(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.server.Handle("/pour", func(w http.ResponseWriter, r *http.Request) {
			s, err := rpc.NewReceiver(w, r)
			if err != nil {
				return
			}
			defer s.Close()
			var text string
			_ = s.Next(&text) // until the node closes the stream
		}, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		open := func() (sinks []*rpc.Sink) {
			for range 50 {
				s, err := w.OpenSink(c.Context(), port, "/pour")
				if err == nil {
					sinks = append(sinks, s)
				} else if !errdefs.IsUnavailable(err) {
					t.Error(err)
				}
			}
			return sinks
		}
		for range 2 { // closed streams no longer count
			sinks := open()
			if len(sinks) == 0 || len(sinks) > 24 {
				t.Errorf("%d of 50 streams from one node were accepted", len(sinks))
			}
			for _, s := range sinks {
				s.Close()
			}
			time.Sleep(time.Second)
		}
	})
}

// The memory for decoded lists counts for the duration of the request.
func TestConcurrentListsAreLimited(t *testing.T) {
	inCluster(t, func(c *cluster) {
		decoded := make(chan struct{})
		c.server.Handle("/list", func(w http.ResponseWriter, r *http.Request) {
			var in []struct{ A, B, C string }
			if err := rpc.Read(r, &in); err != nil {
				rpc.Fail(w, err)
				return
			}
			decoded <- struct{}{}
			<-r.Context().Done()
		}, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		for range 2 { // finished requests no longer count
			ctx, cancel := context.WithCancel(c.Context())
			under, refused := 0, 0
			for range 10 {
				ended := make(chan error, 1)
				go func() { ended <- w.Call(ctx, port, "/list", make([]struct{}, 50_000), nil) }()
				select {
				case <-decoded:
					under++
				case err := <-ended:
					refused++
					if !errdefs.IsUnavailable(err) {
						t.Error(err)
					}
				}
			}
			if under != 3 || refused != 7 {
				t.Errorf("%d long lists from one node were decoded concurrently, %d rejected", under, refused)
			}
			cancel()
			time.Sleep(time.Second)
		}
	})
}

// A list of empty elements has a short text, but needs much memory after decoding.
func TestListElementsAreLimited(t *testing.T) {
	inCluster(t, func(c *cluster) {
		var lengths []int
		c.server.Handle("/list", func(w http.ResponseWriter, r *http.Request) {
			var in []struct{ A, B, C string }
			if err := rpc.Read(r, &in); err != nil {
				rpc.Fail(w, err)
				return
			}
			lengths = append(lengths, len(in))
			rpc.Reply(w, nil)
		}, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		noError(t, w.Call(c.Context(), port, "/list", make([]struct{}, 100_000), nil))
		numbers, lists := 1_000_000, 700_000
		if testing.Short() {
			numbers, lists = 135_000, 135_000 // just above the limit
		}
		for name, list := range map[string]any{
			"numbers": make([]int, numbers),
			"lists":   make([][]int, lists),
			"nested":  []any{`[",\"`, map[string]any{"x": make([]int, 200_000)}},
		} {
			if err := w.Call(c.Context(), port, "/list", list, nil); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "elements") {
				t.Errorf("%s: %v", name, err)
			}
		}
		text := []any{map[string]string{"A": strings.Repeat(`[,"]\`, 200_000)}}
		noError(t, w.Call(c.Context(), port, "/list", text, nil))
		if !slices.Equal(lengths, []int{100_000, 1}) {
			t.Errorf("decoded lists: %v", lengths)
		}
	})
}

// labels returns a map with n short entries.
func labels(n int) map[string]string {
	out := make(map[string]string, n)
	for i := range n {
		out[strconv.FormatInt(int64(i), 36)] = ""
	}
	return out
}

// Entries of maps are short, too. Fields of structs do not count as entries.
func TestMapEntriesAreLimited(t *testing.T) {
	inCluster(t, func(c *cluster) {
		type row struct{ A, B, C, D string }
		type message struct {
			Labels map[string]string
			Rows   []row
		}
		c.server.Handle("/map", func(w http.ResponseWriter, r *http.Request) {
			var in message
			if err := rpc.Read(r, &in); err != nil {
				rpc.Fail(w, err)
				return
			}
			rpc.Reply(w, len(in.Labels)+len(in.Rows))
		}, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		// With virtual time, a large request must not be the first one on its connection, because
		// both ends would wait for a mutex.
		noError(t, w.Call(c.Context(), port, "/map", message{}, nil))
		var n int
		noError(t, w.Call(c.Context(), port, "/map", message{labels(30_000), make([]row, 30_000)}, &n))
		if n != 60_000 {
			t.Errorf("decoded %d entries and elements", n)
		}
		if err := w.Call(c.Context(), port, "/map", message{Labels: labels(135_000)}, nil); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "elements") {
			t.Errorf("map with 135,000 entries: %v", err)
		}
	})
}

// Large maps in stream messages count until the next message.
func TestMapEntriesInStreamsAreLimited(t *testing.T) {
	inCluster(t, func(c *cluster) {
		read := make(chan error)
		c.server.Handle("/pour", func(w http.ResponseWriter, r *http.Request) {
			s, err := rpc.NewReceiver(w, r)
			for err == nil {
				var in map[string]string
				if err = s.Next(&in); err == nil || errdefs.IsUnavailable(err) {
					read <- err
				}
			}
			s.Close()
		}, certs.RoleWorker)
		w := c.worker("w")
		defer w.Close()
		var sinks []*rpc.Sink
		for range 3 {
			s, err := w.OpenSink(c.Context(), port, "/pour")
			noError(t, err)
			defer s.Close()
			sinks = append(sinks, s)
		}
		for i, step := range []struct {
			sink, entries int
			refused       bool
		}{{0, 100_000, false}, {0, 100_000, false}, {1, 5_000, false}, {1, 100_000, true}, {0, 1, false}, {2, 100_000, false}} {
			noError(t, sinks[step.sink].Send(labels(step.entries)))
			if err := <-read; (err != nil) != step.refused {
				t.Errorf("message %d: %v", i, err)
			}
		}
	})
}
