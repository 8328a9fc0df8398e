package proxy

import (
	"bufio"
	"compress/gzip"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go/http3"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// HTTP/1.1, HTTP/2 and HTTP/3 reach the same service.
func TestProtocols(t *testing.T) {
	n := newNode(t)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	n.put(routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{
		service("shop", "host=shop.example certificate=cert", task(t, "task", func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprint(w, r.Header.Get("X-Forwarded-Proto"), " ", r.Header.Get("X-Forwarded-For"), " ", string(body))
		})),
	}})
	trust := &tls.Config{RootCAs: roots, ServerName: "shop.example"}
	h3 := &http3.Transport{TLSClientConfig: trust}
	defer h3.Close()
	clients := map[int]*http.Client{1: n.client(), 2: n.client(), 3: {Transport: h3, Timeout: deadline}}
	for _, major := range []int{3, 2, 1} { // HTTP/3 is announced only once its server runs
		c, url := clients[major], "https://shop.example/"
		if transport, ok := c.Transport.(*http.Transport); ok {
			transport.TLSClientConfig = trust.Clone() // HTTP/2 adds itself to it
			transport.Protocols = new(http.Protocols)
			transport.Protocols.SetHTTP1(major == 1)
			transport.Protocols.SetHTTP2(major == 2)
		} else {
			url = "https://" + n.https
		}
		req, _ := http.NewRequest(http.MethodPost, url, strings.NewReader("body"))
		req.Host = "shop.example"
		res, err := c.Do(req)
		if err != nil {
			t.Errorf("HTTP/%d: %v", major, err)
			continue
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if res.ProtoMajor != major || string(body) != "https 127.0.0.1 body" {
			t.Errorf("HTTP/%d: %s %s", major, res.Proto, body)
		}
		if port := n.https[strings.LastIndex(n.https, ":"):]; major < 3 && !strings.Contains(res.Header.Get("Alt-Svc"), `h3="`+port) {
			t.Errorf("HTTP/%d does not tell of HTTP/3: %v", major, res.Header)
		}
	}
}

// gRPC needs h2c to tasks, full-duplex streaming and trailers.
func TestGRPC(t *testing.T) {
	n := newNode(t)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", "Grpc-Status")
		w.(http.Flusher).Flush()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); {
			fmt.Fprintln(w, r.Proto, lines.Text())
			w.(http.Flusher).Flush()
		}
		w.Header().Set("Grpc-Status", "0")
	}))
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	defer s.Close()
	n.serve(service("grpc", "host=grpc.example protocol=h2c tls=off", routing.Task{
		ID: "task", Forwards: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(s.Listener.Addr().String())},
	}))

	c := n.client()
	c.Transport.(*http.Transport).Protocols = new(http.Protocols)
	c.Transport.(*http.Transport).Protocols.SetUnencryptedHTTP2(true)
	body, say := io.Pipe()
	res, err := c.Post("http://grpc.example/", "application/grpc", body)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	responses := bufio.NewReader(res.Body)
	for _, word := range []string{"one", "two"} {
		fmt.Fprintln(say, word)
		if line, err := responses.ReadString('\n'); line != "HTTP/2.0 "+word+"\n" {
			t.Fatalf("%q %v", line, err)
		}
	}
	say.Close()
	if _, err := io.Copy(io.Discard, responses); err != nil || res.Trailer.Get("Grpc-Status") != "0" {
		t.Error(err, res.Trailer)
	}
}

// A WebSocket outlives changes of the state, a drain of its task, and the replacement of the proxy.
func TestWebSocket(t *testing.T) {
	n := newNode(t)
	chat := task(t, "chat", func(w http.ResponseWriter, r *http.Request) {
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
		_, _ = io.Copy(conn, buffered)
	})
	n.serve(service("chat", "host=chat.example tls=off compress=on", chat))
	conn, err := net.Dial("tcp", n.http)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(deadline))
	fmt.Fprint(conn, "GET /chat HTTP/1.1\r\nHost: chat.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	from := bufio.NewReader(conn)
	res, err := http.ReadResponse(from, nil)
	if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatal(res, err)
	}
	say := func(word string) {
		t.Helper()
		fmt.Fprintln(conn, word)
		if line, err := from.ReadString('\n'); line != word+"\n" {
			t.Fatalf("%s: %q %v", word, line, err)
		}
	}
	say("first")
	chat.Draining = true
	n.serve(service("chat", "host=chat.example tls=off", chat))
	say("while the task drains")
	replaced := n.running
	n.start("two")
	n.serve(service("chat", "host=chat.example tls=off"))
	say("after the handover")
	n.serve() // the replaced proxy ends it with its route
	<-replaced
}

// Events reach the client at once, also with compression.
func TestEvents(t *testing.T) {
	n := newNode(t)
	next := map[string]chan string{"identity": make(chan string), "gzip": make(chan string)}
	n.serve(service("news", "host=news.example tls=off compress=on timeout=10s", task(t, "task", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for w.(http.Flusher).Flush(); ; w.(http.Flusher).Flush() {
			select {
			case event := <-next[r.Header.Get("Accept-Encoding")]:
				fmt.Fprintf(w, "data: %s\n\n", event)
			case <-r.Context().Done():
				return
			}
		}
	})))
	for encoding, next := range next {
		ctx, cancel := context.WithCancel(t.Context())
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://news.example/", nil)
		req.Header.Set("Accept-Encoding", encoding)
		res, err := n.client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		next <- "one"
		var from io.Reader = res.Body
		if res.Header.Get("Content-Encoding") == "gzip" {
			if from, err = gzip.NewReader(res.Body); err != nil {
				t.Fatal(err)
			}
		}
		lines := bufio.NewReader(from)
		for _, event := range []string{"one", "two"} {
			if line, err := lines.ReadString('\n'); line != "data: "+event+"\n" {
				t.Errorf("%s: %q %v", encoding, line, err)
			}
			_, _ = lines.ReadString('\n')
			if event == "one" {
				next <- "two"
			}
		}
		cancel()
		res.Body.Close()
	}
}

func TestCompression(t *testing.T) {
	n := newNode(t)
	text := strings.Repeat("meshd ", 10000)
	n.serve(service("on", "host=on.example tls=off compress=on", task(t, "on", says(text))), service("off", "host=off.example tls=off", task(t, "off", says(text))))
	for host, want := range map[string]string{"on": "gzip", "off": ""} {
		if _, _, h := n.get("http://"+host+".example", "Accept-Encoding: gzip"); h.Get("Content-Encoding") != want {
			t.Error(host, h)
		}
	}
}

func TestLimitsOfRequests(t *testing.T) {
	n := newNode(t)
	n.serve(
		service("shop", "host=shop.example tls=off max-body=1KB", task(t, "task", func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })),
		service("slow", "host=slow.example tls=off timeout=50ms", task(t, "slow", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })),
	)
	body := strings.Repeat("x", 1025)
	for request, want := range map[string]string{
		"GET / HTTP/1.1\r\nHost: shop.example\r\n\r\n":                                                                "200",
		"GET / HTTP/1.1\r\nHost: slow.example\r\n\r\n":                                                                "504",
		"GET / HTTP/1.1\r\nHost: shop.example\r\nX-Large: " + strings.Repeat("x", 80<<10) + "\r\n\r\n":                "431",
		"GET / HTTP/1.1\r\nHost: shop.example\r\nHost: other.example\r\n\r\n":                                         "400",
		"GET / HTTP/1.1\r\n\r\n":                                                                                      "400",
		"POST / HTTP/1.1\r\nHost: shop.example\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nxx":                   "400",
		"POST / HTTP/1.1\r\nHost: shop.example\r\nTransfer-Encoding: xchunked\r\n\r\n":                                "501",
		"TRACE / HTTP/1.1\r\nHost: shop.example\r\n\r\n":                                                              "405",
		"CONNECT shop.example:80 HTTP/1.1\r\nHost: shop.example:80\r\n\r\n":                                           "405",
		"POST / HTTP/1.1\r\nHost: shop.example\r\nContent-Length: 1025\r\n\r\n" + body:                                "413",
		"POST / HTTP/1.1\r\nHost: shop.example\r\nTransfer-Encoding: chunked\r\n\r\n401\r\n" + body + "\r\n0\r\n\r\n": "413",
	} {
		conn, err := net.Dial("tcp", n.http)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(deadline))
		go func() { _, _ = io.WriteString(conn, request) }()
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || !strings.HasPrefix(res.Status, want) {
			t.Errorf("%.100q: %v %v, want %s", request, res, err, want)
		}
		conn.Close()
	}
}

func TestAccessLog(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off", task(t, "shop.1", says("hello"))))
	path := filepath.Join(n.dir, "access.log")
	read := func() string {
		text, _ := os.ReadFile(path)
		return string(text)
	}
	began := time.Now()
	n.get("http://shop.example/?q=%22", "User-Agent: a \"quote\" \\")
	eventually.True(t, "a line in the log", func() bool { return strings.HasSuffix(read(), "\n") })
	line := read()
	for _, want := range []string{"127.0.0.1 - - [", `] "GET /?q=%22 HTTP/1.1" 200 5 "-" "a \x22quote\x22 \x5c" shop.example shop.1 `} {
		if !strings.Contains(line, want) {
			t.Errorf("%s lacks %s", line, want)
		}
	}
	_, seconds, _ := strings.Cut(strings.TrimSpace(line), " shop.1 ")
	if took, err := time.ParseDuration(seconds + "s"); err != nil || took < 0 || took > time.Since(began)+time.Millisecond {
		t.Errorf("%s: want a duration of at most %v", line, time.Since(began))
	}
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "a new file", func() bool { _, err := os.Stat(path); return err == nil })
	n.get("http://shop.example/second")
	eventually.True(t, "a line in the new file", func() bool { return strings.Contains(read(), "/second") })
}

// A task may begin its response before it has read an upload.
func TestResponseDuringUpload(t *testing.T) {
	n := newNode(t)
	n.serve(service("up", "host=up.example tls=off", task(t, "task", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		_ = http.NewResponseController(w).Flush()
		size, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, size, err)
	})))
	size := scaled(50_000_000)
	res, err := n.client().Post("http://up.example/", "text/plain", io.LimitReader(rand.Reader, size))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if got, err := io.ReadAll(res.Body); string(got) != fmt.Sprint(size, " <nil>") {
		t.Errorf("the task read %q (%v), want %d bytes", got, err, size)
	}
}
