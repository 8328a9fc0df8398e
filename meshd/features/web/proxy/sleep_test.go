package proxy

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	pb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/meshd/meshd/meshd/features/web/launch"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/meshd/features/web/storage/server"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// awaitWake opens the socket of meshd, and waits until the proxy asks for a service.
func (n *node) awaitWake(want string) {
	l, err := net.Listen("unix", message.Socket(n.dir))
	n.must(err)
	woken := make(chan string, 1000)
	go (&server.Relay{Wake: func(id, _ string) { woken <- id }, Logger: slog.Default()}).Serve(n.t.Context(), l)
	eventually.True(n.t, want+" is woken", func() bool { return len(woken) > 0 && <-woken == want })
}

func (n *node) use() []map[string]routing.Use {
	all, err := launch.New(launch.Config{Dir: n.dir}).Use(n.t.Context())
	n.must(err)
	return all
}

func TestSleepEndsWithARequest(t *testing.T) {
	ok := task(t, "ok", says("ok"))
	for name, all := range map[string][]routing.Service{
		"route":    {service("z", "host=a.example tls=off", ok)},
		"weighted": {service("z", "host=a.example tls=off weight=1", ok), service("a", "host=a.example tls=off weight=0", ok)},
		"login":    {service("z", "host=z.example tls=off auth-server=/verify", ok), service("a", "host=a.example tls=off forward-auth=z", ok)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, got := newNode(t), make(chan string, 1)
			all[0].Sleep = routing.Sleep{Wait: deadline, Sleeping: true}
			n.serve(all...)
			go func() { status, body, _ := n.get("http://a.example/"); got <- fmt.Sprint(status, body) }()
			eventually.True(t, "the request counts", func() bool { return n.use()[0]["z"].Requests > 0 })
			n.awaitWake("z")
			n.start("two")
			if u := n.use(); len(got) > 0 || len(u) != 2 || u[1]["z"].Idle != 0 || u[1]["z"].Awake {
				t.Errorf("got %+v, want a request that waits in the replaced proxy", u)
			}
			all[0].Sleeping = false
			n.serve(all...)
			if text := <-got; text != "200ok" {
				t.Errorf("got %q, want the task's response", text)
			}
		})
	}
}

func TestSleepIgnoresRefusedClientsAndLimitsTheWait(t *testing.T) {
	n, closed, open := newNode(t), service("a", "host=a.example tls=off allow=192.0.2.0/24"), service("b", "host=b.example tls=off")
	open.Sleep = routing.Sleep{Wait: 50 * time.Millisecond, Sleeping: true}
	closed.Sleep = open.Sleep
	n.serve(closed, open)
	if status, _, _ := n.get("http://a.example/"); status != http.StatusForbidden || n.use()[0]["a"].Idle < time.Hour {
		t.Errorf("got %d and %+v, want a refusal that is no use", status, n.use())
	}
	for range 2 {
		start := time.Now()
		if status, body, h := n.get("http://b.example/"); status != http.StatusServiceUnavailable || h.Get("Retry-After") == "" || time.Since(start) < open.Wait {
			t.Errorf("got %d %q after %v, want 503 after the wait", status, body, time.Since(start))
		}
	}
	eventually.True(t, "idle connections are no use", func() bool { return n.use()[0]["b"].Idle > 0 })
}

func TestSleepEndsWithACall(t *testing.T) {
	c, got, id := newContainer(t), make(chan string, 1), ""
	c.addGRPC()
	client := c.grpcClient()
	c.change(func(s *routing.Callee) { id, s.Wait, s.Sleeping = s.ID, time.Millisecond, true })
	c.contains(fmt.Sprint(client.Check(t.Context(), &pb.HealthCheckRequest{})), "Unavailable desc = The service sleeps")
	c.change(func(s *routing.Callee) { s.Wait = deadline })
	go func() { got <- fmt.Sprint(client.Check(t.Context(), &pb.HealthCheckRequest{})) }()
	c.awaitWake(id)
	c.change(func(s *routing.Callee) { s.Sleeping = false })
	c.contains(<-got, "SERVING")
}

// A front server responds with 502 until its application is up. Only safe requests are repeated, and only until one has succeeded.
func TestWakeWaitsForTheApplication(t *testing.T) {
	var failures atomic.Int64
	n := newNode(t)
	s := service("a", "host=a.example tls=off", task(t, "a", func(w http.ResponseWriter, _ *http.Request) {
		if failures.Add(-1) >= 0 {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	wake := func(wait time.Duration) {
		for _, s.Sleep = range []routing.Sleep{{Wait: wait, Sleeping: true}, {Wait: wait}} {
			n.serve(s)
		}
	}
	expect := func(method string, failing int64, want int) {
		t.Helper()
		failures.Store(failing)
		req, _ := http.NewRequest(method, "http://a.example/", nil)
		res, err := n.client().Do(req)
		n.must(err)
		if res.Body.Close(); res.StatusCode != want {
			t.Errorf("%s with %d failures: got %d, want %d", method, failing, res.StatusCode, want)
		}
	}
	wake(deadline)
	expect("POST", 1, http.StatusBadGateway)
	expect("GET", 3, http.StatusOK)
	expect("GET", 1, http.StatusBadGateway)
	wake(deadline)
	expect("GET", 2, http.StatusOK)
	wake(300 * time.Millisecond)
	expect("GET", 1000, http.StatusBadGateway)
}
