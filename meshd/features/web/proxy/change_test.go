package proxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// load sends requests until the test ends it, and fails the test for each one that is lost.
type load struct {
	t    *testing.T
	stop chan struct{}
	wg   sync.WaitGroup
	sent atomic.Int64
}

func newLoad(t *testing.T) *load {
	l := &load{t: t, stop: make(chan struct{})}
	t.Cleanup(l.end)
	return l
}

func (l *load) end() {
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	l.wg.Wait()
}

// run starts workers that each send requests in sequence with their own client. Half are POST requests, which cannot be retried.
func (l *load) run(workers int, url string, client func() *http.Client) {
	for range workers {
		l.wg.Go(func() {
			c := client()
			defer c.CloseIdleConnections()
			for i := 0; ; i++ {
				select {
				case <-l.stop:
					return
				default:
				}
				send := post
				if i%2 == 0 {
					send = get
				}
				if err := send(c, url); err != nil {
					l.t.Errorf("request %d to %s: %v", i, url, err)
					return
				}
				l.sent.Add(1)
			}
		})
	}
}

func post(c *http.Client, url string) error {
	return whole(c.Post(url, "text/plain", io.NopCloser(strings.NewReader("a body that cannot be read again"))))
}

func get(c *http.Client, url string) error { return whole(c.Get(url)) }

// whole returns an error unless the response has status 200 and a complete body.
func whole(res *http.Response, err error) error {
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s %v", res.Status, body, err)
	}
	return nil
}

// more waits until the given number of further requests have completed.
func (l *load) more(requests int64) {
	l.t.Helper()
	from := l.sent.Load()
	eventually.True(l.t, "further requests", func() bool { return l.t.Failed() || l.sent.Load() >= from+requests })
}

// mortal is a task that is stopped as the runner stops tasks: only after the proxy has confirmed the drain.
type mortal struct {
	routing.Task
	server *httptest.Server
	ended  atomic.Bool
}

func newMortal(t *testing.T, id string) *mortal {
	m := &mortal{}
	m.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.ended.Load() {
			t.Errorf("task %s got a request after its drain was confirmed", id)
		}
		_, _ = io.Copy(w, r.Body)
	}))
	t.Cleanup(m.end)
	m.Task = routing.Task{
		ID: id, Name: id, Weight: 1, Forwards: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(m.server.Listener.Addr().String())},
	}
	return m
}

func (m *mortal) end() {
	m.ended.Store(true)
	m.server.Close() // waits for requests in flight
}

// No request is lost while tasks are replaced one after the other.
func TestUpdateLosesNoRequest(t *testing.T) {
	n := newNode(t)
	tasks := []*mortal{newMortal(t, "task.0"), newMortal(t, "task.1")}
	show := func(draining int) {
		s := service("shop", "host=shop.example tls=off", tasks[0].Task, tasks[1].Task)
		if draining >= 0 {
			s.Tasks[draining].Draining = true
		}
		n.serve(s)
	}
	show(-1)
	l := newLoad(t)
	l.run(8, "http://shop.example/", n.client)
	for round := range int(scaled(30)) {
		l.more(20)
		i := round % 2
		next := newMortal(t, fmt.Sprint("task.", round+2))
		show(i)
		tasks[i].end()
		tasks[i] = next
		show(-1)
	}
	l.end()
	t.Log(l.sent.Load(), "requests")
}

func TestTaskIsReplacedDuringLogin(t *testing.T) {
	n := newNode(t)
	var login routing.Service
	deploy := func(id string) {
		n.serve(login, service("shop", "host=shop.example tls=off forward-auth=login", newMortal(t, id).Task))
	}
	login = service("login", "host=login.example tls=off auth-server=/verify",
		task(t, "login", func(http.ResponseWriter, *http.Request) { deploy("new") }))
	deploy("old")
	if status, body, _ := n.get("http://shop.example/"); status != http.StatusOK {
		t.Errorf("got %d %s", status, body)
	}
}

// Changes of other routes do not disturb requests.
func TestChangesOfRoutes(t *testing.T) {
	n := newNode(t)
	shop, other := service("shop", "host=shop.example tls=off", newMortal(t, "task").Task), newMortal(t, "other").Task
	n.serve(shop)
	l := newLoad(t)
	l.run(4, "http://shop.example/", n.client)
	for i := range scaled(100) {
		n.serve(shop, service("other", fmt.Sprintf("host=host%d.example tls=off", i), other))
		if status, body, _ := n.get(fmt.Sprintf("http://host%d.example", i)); status != http.StatusOK {
			t.Fatalf("the route does not work when the state is confirmed: %d %s", status, body)
		}
	}
	l.more(1)
}

// A new process takes over from the old one without a lost request, and the old one ends.
func TestHandover(t *testing.T) {
	n := newNode(t)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	state := routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{
		service("shop", "host=shop.example certificate=cert", newMortal(t, "task").Task),
		service("plain", "host=plain.example tls=off", newMortal(t, "other").Task),
	}}
	n.put(state)
	l := newLoad(t)
	trusting := func(http2, keepAlive bool) func() *http.Client {
		return func() *http.Client {
			c := n.client()
			transport := c.Transport.(*http.Transport)
			transport.TLSClientConfig, transport.DisableKeepAlives = &tls.Config{RootCAs: roots}, !keepAlive
			transport.Protocols = new(http.Protocols)
			transport.Protocols.SetHTTP1(!http2)
			transport.Protocols.SetHTTP2(http2)
			return c
		}
	}
	l.run(3, "http://plain.example/", n.client)
	l.run(3, "https://shop.example/", trusting(false, true))
	l.run(3, "https://shop.example/", trusting(true, true))
	l.run(2, "https://shop.example/", trusting(false, false))
	l.more(100)
	var replaced []<-chan struct{}
	for _, version := range []string{"two", "three", "four"} {
		replaced = append(replaced, n.running)
		n.start(version)
		l.more(scaled(200))
		n.put(state)
		l.more(scaled(200))
	}
	l.end()
	for _, ended := range replaced {
		select {
		case <-ended:
		case <-time.After(deadline):
			t.Fatal("a replaced process has no connections and does not end")
		}
	}
	t.Log(l.sent.Load(), "requests")
}

// Requests that cannot have had side effects are retried on another task.
func TestRetries(t *testing.T) {
	n := newNode(t)
	closed, broken := task(t, "closed", nil), task(t, "broken", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	closed.Forwards[80] = netip.MustParseAddrPort(freeAddress(t))
	good := newMortal(t, "good").Task
	n.serve(service("closed", "host=closed.example tls=off", closed, good), service("broken", "host=broken.example tls=off", broken, good))
	c := n.client()
	for range 20 {
		if err := post(c, "http://closed.example"); err != nil {
			t.Error("a request was not sent, and no other task got it:", err)
		}
		if status, body, _ := n.get("http://broken.example"); status != http.StatusOK {
			t.Error("a safe request did not go to another task:", status, body)
		}
	}
	n.serve(service("broken", "host=broken.example tls=off", broken))
	if err := post(c, "http://broken.example"); err == nil || !strings.Contains(err.Error(), "502") {
		t.Error("want an error after a request that may have had an effect:", err)
	}
}

// Requests wait while a service with one replica has no task.
func TestWaitForTask(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off", newMortal(t, "old").Task))
	n.serve(service("shop", "host=shop.example tls=off"))
	responded := make(chan error, 1)
	go func() { responded <- post(n.client(), "http://shop.example") }()
	eventually.True(t, "the request waits", func() bool {
		return strings.Contains(n.metrics(), `meshd_http_requests_waiting{route="",service="shop"} 1`)
	})
	// The task does not listen at once.
	next := task(t, "next", nil)
	addr := freeAddress(t)
	next.Forwards[80] = netip.MustParseAddrPort(addr)
	n.serve(service("shop", "host=shop.example tls=off", next))
	eventually.True(t, "the request is tried", func() bool {
		return !strings.Contains(n.metrics(), `meshd_http_retries_total{route="",service="shop"} 0`)
	})
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: says("ok")}
	go srv.Serve(l)
	defer srv.Close()
	if err := <-responded; err != nil {
		t.Error(err)
	}
}

func (n *node) metrics() string {
	res, err := n.control.Get("http://proxy/metrics")
	if err != nil {
		n.t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return string(text)
}
