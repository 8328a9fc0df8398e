package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"github.com/quic-go/quic-go/testutils/simnet"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/features/web/proxy/stall"
	"github.com/meshd/meshd/meshd/routing"
)

// servePipes runs s in memory, and returns a function that connects to it.
func servePipes(t *testing.T, s *http.Server) func(context.Context, string, string) (net.Conn, error) {
	s.Protocols.SetUnencryptedHTTP2(true)
	l := make(oneConn)
	go s.Serve(l)
	t.Cleanup(func() {
		close(l)
		s.Close()
	})
	return func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		l <- server
		return client, nil
	}
}

// serveSimulatedQUIC runs the HTTP/3 server of p in memory, and returns its client. The proxy takes the requests for plain HTTP, so
// that its routes need no certificate.
func serveSimulatedQUIC(t *testing.T, p *Proxy) http.RoundTripper {
	wire, link := &simnet.Simnet{Router: &simnet.PerfectRouter{}}, simnet.NodeBiDiLinkSettings{Latency: time.Millisecond}
	client := wire.NewEndpoint(&net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, link)
	server := wire.NewEndpoint(&net.UDPAddr{IP: net.IPv4(127, 0, 0, 2), Port: 2}, link)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	pair, _ := tls.X509KeyPair(cert, cert)
	s := &http3.Server{
		QUICConfig: p.quic.QUICConfig, IdleTimeout: p.quic.IdleTimeout, TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.TLS = nil
			p.ServeHTTP(w, r)
		}),
	}
	go s.Serve(server)
	h3 := &http3.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, Dial: func(ctx context.Context, _ string, trust *tls.Config, _ *quic.Config) (*quic.Conn, error) {
		return quic.Dial(ctx, client, server.LocalAddr(), trust, nil) // without pings of its own
	}}
	t.Cleanup(func() {
		for _, c := range []io.Closer{h3, s, client, server, wire} {
			c.Close()
		}
	})
	return h3
}

// postInMemory sends a request through p to a task with h2c, and returns the status, body and gRPC status of the response.
func postInMemory(t *testing.T, p *Proxy, major int, c pauseCase) string {
	v := newView(routing.State{Services: []routing.Service{
		service("shop", "host=shop.example tls=off protocol=h2c"+c.labels, routing.Task{ID: "task", Forwards: map[uint16]netip.AddrPort{80: {}}}),
	}}, nil)
	for _, b := range v.backends {
		dial := servePipes(t, &http.Server{Handler: c.task, Protocols: onlyVersion(2)})
		b.connect = func(ctx context.Context, _ net.Dialer) (net.Conn, error) { return dial(ctx, "", "") }
	}
	p.view.Store(v)
	client, url := http.Client{}, "http://shop.example/"
	if major == 3 {
		client.Transport, url = serveSimulatedQUIC(t, p), "https://shop.example/"
	} else {
		client.Transport = &http.Transport{DialContext: servePipes(t, p.server()), Protocols: onlyVersion(major)}
	}
	body, say := io.Pipe()
	defer body.Close()
	go func() {
		defer say.Close()
		io.WriteString(say, strings.Repeat("x", c.size-1))
		time.Sleep(c.pause)
		io.WriteString(say, "x")
	}()
	res, err := client.Post(url, c.kind, body)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(res.StatusCode, " ", string(text), " ", res.Header.Get("Grpc-Status")+res.Trailer.Get("Grpc-Status"))
}

// pauseCase is a request whose client pauses before the last byte.
type pauseCase struct {
	labels, kind string
	size         int
	pause        time.Duration
	task         http.HandlerFunc
	want         string
	after        time.Duration
}

func TestPauses(t *testing.T) {
	p, err := newProxy(Config{Storage: &certmagic.FileStorage{Path: t.TempDir()}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	const long, grpc = 10 * time.Minute, "application/grpc"
	reads := func(wait time.Duration, most int64) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(wait)
			n, _ := io.CopyN(io.Discard, r.Body, most)
			w.Header().Set("Trailer", "Grpc-Status")
			fmt.Fprint(w, n)
			w.(http.Flusher).Flush()
			w.Header().Set("Grpc-Status", "0")
		}
	}
	aborts := func(http.ResponseWriter, *http.Request) {
		time.Sleep(time.Minute)
		panic(http.ErrAbortHandler)
	}
	for name, c := range map[string]pauseCase{
		"silent stream":          {"", grpc, 2, long, reads(0, 3), "200 2 0", long},
		"task ends the stream":   {"", grpc, 2, long, reads(time.Minute, 1), "200 1 0", time.Minute},
		"task aborts the stream": {"", grpc, 2, long, aborts, "200  13", time.Minute},
		"stalled upload":         {"", "text/plain", 2, long, reads(0, 3), "504", stall.Time},
		"longer timeout":         {" timeout=1h", "text/plain", 2, long, reads(0, 3), "200 2 0", long},
		"slow task":              {"", "text/plain", 3e6, 0, reads(long, 4e6), "200 3000000 0", long},
	} {
		for major := 2; major <= 3; major++ {
			t.Run(fmt.Sprint(name, "/HTTP", major), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					start, want := time.Now(), c.want
					got := postInMemory(t, p, major, c)
					if took := time.Since(start).Round(time.Minute); !strings.HasPrefix(got, want) || took != c.after {
						t.Errorf("%q after %v, want %q after %v", got, took, want, c.after)
					}
					time.Sleep(long) // lets the client's pause end
				})
			})
		}
	}
}

// A task may respond before an upload is complete. The transport's read of the body then outlives the handler, and must not panic.
func TestReadAfterResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bodies := make(chan io.Reader, 1)
		dial := servePipes(t, &http.Server{Protocols: onlyVersion(2), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var watch stall.Watch
			watch.Begin(w, r.ProtoMajor)
			defer watch.End(r.ProtoMajor)
			bodies <- watch.Limit(r.Body, stall.Time)
		})})
		client := http.Client{Transport: &http.Transport{DialContext: dial, Protocols: onlyVersion(2)}}
		upload, _ := io.Pipe()
		res, err := client.Post("http://shop.example/", "text/plain", upload)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		synctest.Wait()
		if _, err := io.ReadAll(<-bodies); err == nil {
			t.Error("an incomplete body ends without an error")
		}
	})
}
