package http1

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/test/support/eventually"
)

const request = "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n"

// readResponse reads a response and its body.
func readResponse(t *testing.T, from *bufio.Reader) (*http.Response, string) {
	t.Helper()
	res, err := http.ReadResponse(from, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res, string(body)
}

// A request is cancelled when its client disconnects, but not when the client pipelines another request.
func TestClientLeaves(t *testing.T) {
	ended := make(chan struct{})
	addr := start(t, settings(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			select {
			case <-r.Context().Done():
			case <-time.After(3 * watchDelay):
				fmt.Fprint(w, "slow")
			}
			return
		}
		<-r.Context().Done()
		close(ended)
	}))
	conn := dial(t, addr)
	from := bufio.NewReader(conn)
	for range 2 {
		_, _ = io.WriteString(conn, request)
		time.Sleep(2 * watchDelay)
		_, _ = io.WriteString(conn, request)
		for range 2 {
			if _, body := readResponse(t, from); body != "slow" {
				t.Fatalf("%q", body)
			}
		}
	}
	_, _ = io.WriteString(conn, "GET /endless HTTP/1.1\r\nHost: a.example\r\n\r\n")
	conn.SetLinger(0)
	conn.Close()
	select {
	case <-ended:
	case <-time.After(deadline):
		t.Error("the request does not end")
	}
}

// Clients that send nothing, or only part of a request, are disconnected.
func TestSilentClients(t *testing.T) {
	const first, later = 100 * time.Millisecond, 300 * time.Millisecond
	std := settings(func(http.ResponseWriter, *http.Request) {})
	std.ReadHeaderTimeout, std.IdleTimeout = first, later
	addr := start(t, std)
	for text, limit := range map[string]time.Duration{"": first, "GET / HT": first, request: later, request + "GET / HTTP": first} {
		var begin time.Time
		// On a busy machine, the timeout may expire before the server has read the text.
		eventually.Within(deadline).NoError(t, fmt.Sprintf("the server reads %q and disconnects", text), func() error {
			begin = time.Now()
			conn := dial(t, addr)
			_, _ = io.WriteString(conn, text)
			n, err := io.Copy(io.Discard, conn)
			if err == nil && n == 0 && strings.HasPrefix(text, request) {
				return io.ErrUnexpectedEOF
			}
			return err
		})
		if took := time.Since(begin); took < limit*9/10 {
			t.Errorf("%q: the connection ended after %v, want %v", text, took, limit)
		}
	}
}

// Shutdown closes idle connections and waits for requests.
func TestShutdown(t *testing.T) {
	begun, end := make(chan struct{}), make(chan struct{})
	std := settings(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(begun)
			<-end
		}
	})
	s, l := New(std), listen(t)
	go s.Serve(l)
	idle, active := dial(t, l.Addr().String()), dial(t, l.Addr().String())
	_, _ = io.WriteString(idle, request)
	readResponse(t, bufio.NewReader(idle))
	_, _ = io.WriteString(active, "GET /slow HTTP/1.1\r\nHost: a.example\r\n\r\n")
	<-begun
	l.Close()
	done := make(chan error)
	go func() { done <- s.Shutdown(t.Context()) }()
	if _, err := idle.Read(make([]byte, 1)); err != io.EOF {
		t.Error("the idle connection:", err)
	}
	select {
	case err := <-done:
		t.Error("Shutdown did not wait for the request:", err)
	default:
	}
	close(end)
	if res, _ := readResponse(t, bufio.NewReader(active)); !res.Close {
		t.Error("the client may send another request")
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestTLS(t *testing.T) {
	pem, roots := certificatestest.Certificate(t, "a.example")
	cert, err := tls.X509KeyPair(pem, pem)
	if err != nil {
		t.Fatal(err)
	}
	std := settings(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, r.Proto, " ", r.TLS.ServerName, " ", len(body))
	})
	std.TLSConfig = &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{"h2", "http/1.1"}}
	addr := start(t, std)
	for _, size := range []int{0, 1, 20000, 1} {
		for _, http2 := range []bool{false, true} {
			transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "a.example"}, ForceAttemptHTTP2: http2}
			defer transport.CloseIdleConnections()
			want := fmt.Sprintf("HTTP/1.1 a.example %d", size)
			if http2 {
				want = fmt.Sprintf("HTTP/2.0 a.example %d", size)
			}
			for range 2 {
				res, err := (&http.Client{Transport: transport}).Post("https://"+addr, "text/plain", strings.NewReader(strings.Repeat("x", size)))
				if err != nil {
					t.Fatal(err)
				}
				if body, err := io.ReadAll(res.Body); string(body) != want {
					t.Errorf("%q %v, want %q", body, err, want)
				}
				res.Body.Close()
			}
		}
	}
	if got := strings.Join(talk(t, addr, request), " "); !strings.Contains(got, "Client sent an HTTP request to an HTTPS server.") {
		t.Error(got)
	}
}

// A body may take longer than the limits for heads and idle connections. Only the handler's deadline ends it.
func TestSlowBody(t *testing.T) {
	std := settings(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/limited" {
			http.NewResponseController(w).SetReadDeadline(time.Now().Add(watchDelay))
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, string(body), " ", r.Context().Err())
	})
	std.IdleTimeout = 10 * watchDelay
	addr := start(t, std)
	for path, want := range map[string]string{"/": "ab <nil>", "/limited": "a context canceled"} {
		conn := dial(t, addr)
		from := bufio.NewReader(conn)
		io.WriteString(conn, request+"POST "+path+" HTTP/1.1\r\nHost: a.example\r\nContent-Length: 2\r\n\r\na")
		if readResponse(t, from); path == "/" {
			time.Sleep(2 * std.IdleTimeout)
			io.WriteString(conn, "b")
		}
		if _, body := readResponse(t, from); body != want {
			t.Errorf("%s: %q, want %q", path, body, want)
		}
		conn.Close()
	}
}

// A client that closes its sending side with the request still gets the response. One that does so later has left.
func TestHalfClose(t *testing.T) {
	addr := start(t, settings(func(w http.ResponseWriter, r *http.Request) {
		told := make(chan struct{})
		w.(*Response).Peer().OnHalfClose(func() { close(told) })
		select {
		case <-told:
			fmt.Fprint(w, "half")
		case <-r.Context().Done():
			fmt.Fprint(w, "left")
		}
	}))
	for pause, want := range map[time.Duration]string{0: "half", 3 * halfCloseTime: "left"} {
		eventually.True(t, "the handler sees "+want, func() bool { // a busy machine shifts the times
			conn := dial(t, addr)
			defer conn.Close()
			io.WriteString(conn, request)
			time.Sleep(pause)
			conn.CloseWrite()
			_, body := readResponse(t, bufio.NewReader(conn))
			return body == want
		})
	}
}
