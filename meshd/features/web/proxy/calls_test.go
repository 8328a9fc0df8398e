package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	grpchealth "google.golang.org/grpc/health"
	pb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

type grpcTask struct {
	*grpc.Server
	health *grpchealth.Server
	calls  atomic.Int64
}

func (c *container) addGRPC(options ...grpc.ServerOption) *grpcTask {
	g := &grpcTask{health: grpchealth.NewServer()}
	count := func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		g.calls.Add(1)
		return next(ctx, in)
	}
	g.Server = grpc.NewServer(append(options, grpc.UnaryInterceptor(count))...)
	pb.RegisterHealthServer(g, g.health)
	go g.Serve(c.addTask())
	c.t.Cleanup(g.Stop)
	return g
}

func (c *container) grpcClient() pb.HealthClient {
	conn, err := grpc.NewClient("passthrough:///"+vip, grpc.WithContextDialer(c.dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	c.must(err)
	c.t.Cleanup(func() { conn.Close() })
	return pb.NewHealthClient(conn)
}

func TestCallsOfGRPCArriveOnceDuringUpdates(t *testing.T) {
	c := newContainer(t)
	goAway := grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 20 * time.Millisecond})
	tasks, client := []*grpcTask{c.addGRPC(goAway), c.addGRPC()}, c.grpcClient()
	var sent atomic.Int64
	progress, stop := c.keepCalling(func() {
		sent.Add(1)
		if _, err := client.Check(t.Context(), &pb.HealthCheckRequest{}); err != nil {
			t.Error(err)
		}
	})
	for i := range long.Size(6, 50) {
		next := c.addGRPC(goAway)
		tasks = append(tasks, next)
		eventually.True(t, "the new task gets calls", func() bool { return next.calls.Load() > 0 || t.Failed() })
		if progress(); i == 2 {
			c.start("two")
		}
		c.change(func(s *routing.Callee) { s.Tasks[i].Draining = true })
		tasks[i].GracefulStop()
	}
	stop()
	for _, g := range tasks {
		sent.Add(-g.calls.Load())
	}
	if sent.Load() != 0 {
		t.Errorf("%d more calls were sent than received", sent.Load())
	}
}

func TestCallsOfGRPCKeepStreamsAndStatuses(t *testing.T) {
	c := newContainer(t)
	g, client := c.addGRPC(), c.grpcClient()
	c.contains(fmt.Sprint(client.Check(t.Context(), &pb.HealthCheckRequest{Service: "other"})), "NotFound desc = unknown service")
	watch, err := client.Watch(t.Context(), &pb.HealthCheckRequest{})
	c.must(err)
	c.contains(fmt.Sprint(watch.Recv()), "SERVING")
	g.health.Shutdown()
	c.contains(fmt.Sprint(watch.Recv()), "NOT_SERVING")
	g.Stop()
	c.contains(fmt.Sprint(watch.Recv()), "Unavailable desc = The connection to the task broke.")
	c.change(func(s *routing.Callee) { s.Tasks[0].Draining = true })
	waiting := make(chan string)
	go func() { waiting <- fmt.Sprint(client.Check(t.Context(), &pb.HealthCheckRequest{})) }()
	go http.Serve(c.addTask(), nil)
	c.contains(<-waiting, "Unavailable desc = task 127.8.0.2 does not answer in HTTP/2")
	eventually.True(t, "the two unavailable calls count as failed", func() bool {
		got := c.samples()
		return len(got) == 1 && got[0].Caller != "" && got[0].Results[measure.Succeeded] == 1 && got[0].Results[measure.Failed] == 2
	})
}

// Go's server sends only one GOAWAY, which refuses the streams that cross it.
func TestCallsWithABodyAreRepeatedAfterGoAway(t *testing.T) {
	c := newContainer(t)
	var open, all atomic.Int64
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
		if open.Add(-1); all.Add(1)%10 == 0 {
			w.Header().Set("Connection", "close")
		}
		io.Copy(w, r.Body)
	})
	via := c.caller(2)
	progress, stop := c.keepCalling(func() { open.Add(1); c.contains(postTo(via, "/"), "order") })
	for range long.Size(5, 100) {
		progress()
	}
	if stop(); open.Load() != 0 {
		t.Errorf("%d more calls were sent than received", open.Load())
	}
}

func TestCallsLookLikeDirectRequests(t *testing.T) {
	c := newContainer(t)
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		h := w.Header()
		h["Date"], h["Content-Type"], h["Alt-Svc"], h["Trailer"] = nil, nil, []string{"clear"}, []string{"Sum"}
		fmt.Fprintln(w, r.Proto, r.Host, r.RequestURI, r.Header, r.Trailer, len(body))
		h.Set("Sum", "2")
	})
	ask := func(to string, version, size int) string {
		r, err := http.NewRequest(http.MethodPut, "http://"+to+"/?a;b=%zz", strings.NewReader(strings.Repeat("x", size)))
		c.must(err)
		r.Host, r.URL.Opaque = "API:80", healthPath+"/../{a|b}%2f"
		r.Header = http.Header{"User-Agent": nil, "X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Proto": {"https"}, "X-Real-Ip": {"192.0.2.1"}}
		if to != vip {
			r.Header.Set("X-Forwarded-For", "192.0.2.1, 127.0.0.1")
		}
		if size > 10 {
			r.ContentLength, r.Trailer, r.Header["Expect"] = -1, http.Header{"Sum": {"1"}}, []string{"100-continue"}
		}
		res, err := c.caller(version).Do(r)
		c.must(err)
		return textOf(res, nil) + fmt.Sprint(res.Header, res.Trailer)
	}
	for version := 1; version <= 2; version++ {
		for _, size := range []int{0, 10, 1000, 1 << 20} {
			c.contains(ask(vip, version, size), ask("127.8.0.1:80", version, size))
		}
	}
}

func TestCallsStreamInBothDirections(t *testing.T) {
	c := newContainer(t)
	cancelled := make(chan struct{})
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			io.Copy(conn, conn)
			return
		}
		for err := error(nil); err == nil; _, err = io.CopyN(w, r.Body, 1) {
			w.(http.Flusher).Flush()
		}
		<-r.Context().Done()
		close(cancelled)
	})
	echo := func(to io.Writer, from io.Reader) {
		for _, text := range []string{"a\n", "b\n", "c\n"} {
			fmt.Fprint(to, text)
			line, _ := bufio.NewReader(from).ReadString('\n')
			c.contains(line, text)
		}
	}
	conn := c.say("GET / HTTP/1.1\r\nHost: api\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	textOf(http.ReadResponse(bufio.NewReader(conn), nil))
	echo(conn, conn)
	from, to := io.Pipe()
	res, err := c.caller(2).Post("http://"+vip, "application/grpc", from)
	c.must(err)
	echo(to, res.Body)
	res.Body.Close()
	<-cancelled
}

func TestCallsChooseTheirTask(t *testing.T) {
	c := newContainer(t)
	busy := make(chan string)
	for _, name := range []string{"a", "b", "c"} {
		c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/slow" {
				busy <- name
				<-busy
			} else if strings.Contains(r.URL.RawQuery, name) {
				w.WriteHeader(http.StatusInternalServerError)
			}
			fmt.Fprint(w, name)
		})
	}
	via := c.caller(1)
	spread := func(path string) map[string]int {
		got := map[string]int{}
		for range 80 {
			got[postTo(via, path)]++
		}
		return got
	}
	check := func(what, path string, tasks int, without string) {
		if got := spread(path); len(got) != tasks || got[without] > 0 {
			t.Errorf("%s: got %v, want %d tasks and not %q", what, got, tasks, without)
		}
	}
	c.change(func(s *routing.Callee) {
		s.Ejection = routing.Ejection{After: 3, Within: time.Hour, First: time.Hour, Longest: time.Hour}
	})
	check("all fail", "/?abc", 3, "")
	check("all work", "/", 3, "")
	go func() { busy <- postTo(via, "/slow") }()
	check("one is busy", "/", 2, <-busy)
	busy <- ""
	<-busy
	c.change(func(s *routing.Callee) { s.Affinity = time.Hour })
	check("affinity", "/", 1, "")
	c.change(func(s *routing.Callee) { s.Affinity, s.Tasks[0].Weight = 0, 0 })
	check("no weight", "/", 2, "a")
	c.change(func(s *routing.Callee) { s.Tasks[0].Weight, s.Tasks[1].Distant, s.Tasks[2].Distant = 1, true, true })
	check("two are distant", "/", 1, "b")
	via = c.caller(2) // it has never used the distant tasks
	spread("/?a")
	check("the near one is ejected", "/", 2, "a")
}

func TestCallsAreRepeatedByMethodAndBudget(t *testing.T) {
	c := newContainer(t)
	var received atomic.Int64
	for range 3 {
		c.handle(c.addTask(), func(http.ResponseWriter, *http.Request) {
			received.Add(1)
			panic(http.ErrAbortHandler)
		})
	}
	for version := 1; version <= 2; version++ {
		if c.contains(postTo(c.caller(version), "/"), "502"); received.Swap(0) != 1 {
			t.Errorf("HTTP/%d: a POST was repeated", version)
		}
	}
	via := c.caller(2)
	for range 200 {
		textOf(via.Get("http://" + vip))
	}
	if got := received.Load(); got < 300 || got > 340 {
		t.Errorf("200 requests arrived %d times, want 100 retries and a fifth", got)
	}
}

func TestIdleConnectionsMultiplyNoCall(t *testing.T) {
	const idle = 10
	c := newContainer(t)
	var received atomic.Int64
	var together, calls sync.WaitGroup
	c.handle(c.addTask(), func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Idempotency-Key") != "" {
			received.Add(1)
			panic(http.ErrAbortHandler)
		}
		together.Done()
		together.Wait()
	})
	for request, most := range map[string]int64{
		"GET / HTTP/1.1\r\n%s\r\n\r\n":                                                   2 * maxTries,
		"POST / HTTP/1.1\r\n%s\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n":           1,
		"POST / HTTP/1.1\r\n%s\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n": 1,
	} {
		ask := func(headers string) {
			textOf(http.ReadResponse(bufio.NewReader(c.say(fmt.Sprintf(request, headers))), nil))
		}
		together.Add(idle)
		for range idle {
			calls.Go(func() { ask("Host: api") })
		}
		calls.Wait()
		ask("Host: api\r\nIdempotency-Key: 1")
		if got := received.Swap(0); got < 1 || got > most {
			t.Errorf("%q arrived %d times, want 1 to %d", request, got, most)
		}
	}
}

func TestCallsAfterAClosedIdleConnection(t *testing.T) {
	c := newContainer(t)
	closed := make(chan error, 1)
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		conn, _, _ := http.NewResponseController(w).Hijack()
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone")
		closed <- conn.Close()
	})
	for range 2 {
		c.contains(postTo(c.caller(1), "/"), "done")
		eventually.True(t, "the task closes", func() bool { return len(closed) > 0 && <-closed == nil })
		c.contains(textOf(c.caller(1).Get("http://"+vip)), "done")
		eventually.True(t, "the task closes", func() bool { return len(closed) > 0 && <-closed == nil })
	}
}
