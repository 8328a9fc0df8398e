package proxy

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/test/support/long"
)

// language is an implementation of gRPC.
type language struct{ name, program, suffix string }

var languages = []language{{"Python", python, ".py"}, {"Node.js", nodeJS, ".js"}}

// inLanguages runs a test with each implementation.
func inLanguages(t *testing.T, test func(*testing.T, language, *service)) {
	t.Parallel()
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			test(t, l, newService(t, "grpc"))
		})
	}
}

// serve starts the server of a task. It names the task's number in the field task of its responses.
func (l language) serve(t *testing.T, s *service, task int) *process {
	p := start(t, command(t, l.program, "grpc_server"+l.suffix, s.address(task).String(), fmt.Sprint(task)))
	awaitListener(t, s.address(task))
	return p
}

// rpc is a call of a client.
type rpc struct {
	Method   string
	Messages []string // a stream sends each after the reply to the last one
	Open     bool     // whether a stream stays open afterwards
	Seconds  float64  // until the deadline, or zero for none
	Wait     bool     // wait_for_ready

	Play, Target string
	Options      map[string]any // of the channel
}

var (
	unary  = rpc{Method: "Unary", Messages: []string{"a"}}
	silent = rpc{Method: "Stream", Messages: []string{"a"}, Open: true}
)

// grpcClient has a channel for each way to a service.
type grpcClient struct {
	*process
	t       *testing.T
	to      *service
	options map[string]any
}

func (l language) client(t *testing.T, s *service, options map[string]any) *grpcClient {
	all := map[string]any{"grpc.default_authority": s.host(), "grpc.max_reconnect_backoff_ms": 1000}
	maps.Copy(all, options)
	return &grpcClient{start(t, command(t, l.program, "grpc_client"+l.suffix)), t, s, all}
}

// begin starts a call, and returns its play.
func (c *grpcClient) begin(w way, r rpc) string {
	r.Play, r.Target, r.Options = newPlay(), c.to.at(w).String(), c.options
	must(c.t, json.NewEncoder(c.input).Encode(r))
	return r.Play
}

// result is the status of a call, and the task that has responded.
type result struct{ code, task string }

func (c *grpcClient) result(play string) result {
	c.t.Helper()
	m := c.await(c.t, play).message()
	code, _, _ := strings.Cut(m.line, " ")
	return result{code, fieldValue(m.fields, "task")}
}

// open starts a silent stream, and returns its play after the first reply.
func (c *grpcClient) open(w way) string {
	c.t.Helper()
	play := c.begin(w, silent)
	c.await(c.t, play+" reply")
	return play
}

// Both ends of a call see the same in all ways.
func TestCallsOfGRPC(t *testing.T) {
	needSite(t)
	large := strings.Repeat("large", 200_000)
	inLanguages(t, func(t *testing.T, l language, s *service) {
		server := l.serve(t, s, 0)
		s.setTasks(t, 0)
		for _, of := range languages {
			c := of.client(t, s, nil)
			for _, k := range []struct {
				code string
				rpc
			}{
				{"OK", unary},
				{"OK", rpc{Method: "Unary", Messages: []string{large}, Seconds: 100}},
				{"OK", rpc{Method: "Stream", Messages: []string{"a", "", large, "b"}}},
				{"NOT_FOUND", rpc{Method: "Unary", Messages: []string{"status 5"}}},
				{"UNAVAILABLE", rpc{Method: "Unary", Messages: []string{"status 14"}}},
				{"ABORTED", rpc{Method: "Stream", Messages: []string{"status 10"}}},
				{"INTERNAL", rpc{Method: "Stream", Messages: []string{"a", "status 13"}}},
				{"UNIMPLEMENTED", rpc{Method: "Missing", Messages: []string{"a"}}},
			} {
				name := fmt.Sprintf("%s calls %s with %.10q", of.name, k.Method, k.Messages)
				o := compareWays(t, name, &exchange{http2: true}, func(w way) observation {
					play := c.begin(w, k.rpc)
					return server.observe(t, play, observation{response: c.await(t, play).message()})
				})
				if !strings.HasPrefix(o.response.line, k.code) {
					t.Errorf("%s: got %q directly, want %s", name, o.response.line, k.code)
				}
			}
			for _, w := range []way{direct, call, byName} {
				got := c.result(c.begin(w, rpc{Method: "Unary", Messages: []string{"hang"}, Seconds: 0.3}))
				if got.code != "DEADLINE_EXCEEDED" {
					t.Errorf("%s calls by %s: got %s after the deadline", of.name, w, got.code)
				}
			}
		}
	})
}

// While no task listens, a call fails at once, unless it waits for a task.
func TestWaitForReady(t *testing.T) {
	needSite(t)
	inLanguages(t, func(t *testing.T, l language, s *service) {
		s.setTasks(t, 0)
		c, waiting := l.client(t, s, nil), map[way]string{}
		for _, w := range []way{direct, call} { // the port for host names is always open
			if got := c.result(c.begin(w, unary)); got.code != "UNAVAILABLE" {
				t.Errorf("by %s: got %s without wait_for_ready, want UNAVAILABLE", w, got.code)
			}
			waiting[w] = c.begin(w, rpc{Method: "Unary", Messages: []string{"a"}, Wait: true})
		}
		time.Sleep(12 * time.Second) // longer than the proxy holds a request
		l.serve(t, s, 0)
		for w, play := range waiting {
			if got := c.result(play); got.code != "OK" {
				t.Errorf("by %s: got %s with wait_for_ready, want OK", w, got.code)
			}
		}
	})
}

// failures returns the number of a service's failed requests in one of the proxy's ways.
func (s *service) failures(t *testing.T, w way) (n uint64) {
	var samples []measure.Sample
	site.get(t, "/requests", &samples)
	for _, sample := range samples {
		if sample.Service == s.name() && (sample.Host != "") == (w == byName) {
			n += sample.Results[measure.Failed]
		}
	}
	return n
}

// A client with keepalive notices a frozen task in all ways. The proxy counts that as an error, and uses another task.
func TestFrozenTask(t *testing.T) {
	needSite(t)
	inLanguages(t, func(t *testing.T, l language, s *service) {
		frozen := l.serve(t, s, 0)
		l.serve(t, s, 1)
		s.setTasks(t, 0)
		c := l.client(t, s, map[string]any{"grpc.keepalive_time_ms": 10_000, "grpc.keepalive_timeout_ms": 10_000})
		streams := map[way]string{}
		for _, w := range []way{direct, call, byName} {
			streams[w] = c.open(w)
		}
		s.setTasks(t, 0, 1)
		must(t, frozen.Signal(syscall.SIGSTOP))
		for _, w := range []way{call, byName} {
			good := 0
			patiently.True(t, fmt.Sprint("calls by ", w, " avoid the frozen task"), func() bool {
				if good++; c.result(c.begin(w, rpc{Method: "Unary", Messages: []string{"a"}, Seconds: 1})) != (result{"OK", "1"}) {
					good = 0
				}
				return good == 30
			})
		}
		for w, play := range streams {
			if got := c.result(play); got.code != "UNAVAILABLE" {
				t.Errorf("by %s: the stream ends with %s, want UNAVAILABLE", w, got.code)
			}
			if w != direct {
				patiently.True(t, fmt.Sprint("an error by ", w, " is counted"), func() bool { return s.failures(t, w) > 0 })
			}
		}
	})
}

// A server with the default limit on pings keeps a stream that is silent for long.
func TestSilentStream(t *testing.T) {
	needSite(t)
	inLanguages(t, func(t *testing.T, l language, s *service) {
		l.serve(t, s, 0)
		s.setTasks(t, 0)
		c, streams := l.client(t, s, nil), map[way]string{}
		for _, w := range []way{direct, call, byName} {
			streams[w] = c.open(w)
		}
		time.Sleep(time.Duration(long.Size(32, 200)) * time.Second) // four probes of the proxy; as pings, they would be too many
		for w, play := range streams {
			if ended := c.seen(t, play); len(ended) > 0 {
				t.Errorf("by %s: the stream has ended with %s", w, ended[0].Line)
			}
		}
	})
}

// A client that watches the health of its connection loses no call when the watched task drains, and reports NOT_SERVING.
func TestHealthWatchDuringAnUpdate(t *testing.T) {
	needSite(t)
	inLanguages(t, func(t *testing.T, l language, s *service) {
		old, next := l.serve(t, s, 0), l.serve(t, s, 1)
		s.setTasks(t, 0)
		const config = `{"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": ""}}`
		c := languages[0].client(t, s, map[string]any{"grpc.service_config": config}) // that of Node.js does not watch
		ways := []way{call, byName}
		expect := func(when string, want result) {
			t.Helper()
			for range 10 {
				for _, w := range ways {
					if got := c.result(c.begin(w, unary)); got != want {
						t.Fatalf("%s, by %s: got %v, want %v", when, w, got, want)
					}
				}
			}
		}
		expect("before the update", result{"OK", "0"})
		watches := len(old.seen(t, "watch"))
		if watches == 0 {
			t.Fatal("the client does not watch")
		}
		s.setTasks(t, 1)
		must(t, old.Signal(syscall.SIGUSR1))
		old.await(t, "not serving")
		expect("while the old task drains", result{"OK", "1"})
		must(t, old.Kill())
		expect("after the update", result{"OK", "1"})
		patiently.True(t, "the watches have moved", func() bool { return len(next.seen(t, "watch")) == watches })
		must(t, next.Signal(syscall.SIGUSR1))
		for _, w := range ways {
			patiently.True(t, fmt.Sprint("the client learns by ", w, " that the new task does not serve"), func() bool {
				return c.result(c.begin(w, unary)).code == "UNAVAILABLE"
			})
		}
	})
}
