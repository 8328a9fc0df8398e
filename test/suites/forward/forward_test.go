// Package forward tests "meshctl forward" from the laptop to the node, without a lab.
package forward

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	meshctlforward "github.com/meshd/meshd/cmd/meshctl/forward"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/forward"
	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

// output is a buffer for several goroutines.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) await(t *testing.T, part string) (text string) {
	t.Helper()
	eventually.True(t, "output with "+part, func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		text = o.text.String()
		return strings.Contains(text, part)
	})
	return text
}

// rig is a real API and a real node's handler. The service db has the tasks one and two, whose port 5432 leads to server.
type rig struct {
	*apitest.Rig
	t               *testing.T
	server          net.Listener
	logins          chan net.Conn
	chosen          chan string
	audit, problems output
}

func newRig(t *testing.T) *rig {
	t.Parallel()
	r := &rig{t: t, logins: make(chan net.Conn, 100), chosen: make(chan string, 1000)}
	r.Rig = apitest.New(t, func(c *api.Config) { c.Audit = &r.audit })
	r.server = httptest.NewUnstartedServer(nil).Listener
	calls := http.NewServeMux()
	forward.Register(calls, func(_ context.Context, task string, port uint16) (*net.TCPConn, error) {
		if port != 5432 {
			return nil, syscall.ECONNREFUSED
		}
		r.chosen <- task
		return net.DialTCP("tcp", nil, r.server.Addr().(*net.TCPAddr))
	})
	node := httptest.NewServer(calls)
	t.Cleanup(func() { node.Close(); r.server.Close() })
	r.Control.Tunnels = membertest.Tunnels{"node1id": node.Listener.Addr().String()}
	r.Control.BarrierErr = errors.New("no leader")
	r.addTask("db", 1, "one", "node1id")
	r.addTask("db", 2, "two", "node1id")
	return r
}

func (r *rig) addTask(service string, slot int, id, node string) {
	s := &store.Service{}
	if s.ID, s.Spec.Name = "id"+service, service; r.Control.Service(service) == nil {
		r.Create(s)
	}
	task := membertest.RunningTask(s, slot)
	task.ID, task.NodeID = id, node
	r.Create(task)
}

func (r *rig) Dialer() func(context.Context) (net.Conn, error) {
	return func(context.Context) (net.Conn, error) {
		conn, err := net.Dial("unix", r.Socket)
		r.logins <- conn
		return conn, err
	}
}

// forward runs the command until the test ends, and returns its address.
func (r *rig) forward(target string) string {
	var out output
	var running sync.WaitGroup
	running.Go(func() {
		if err := meshctlforward.Run(r.t.Context(), r, []string{"0:" + target}, &out, &r.problems); err != nil {
			r.t.Error(err)
		}
	})
	r.t.Cleanup(running.Wait)
	return strings.Fields(out.await(r.t, "Forwarding"))[1]
}

func (r *rig) own(conn net.Conn, err error) *net.TCPConn {
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn.(*net.TCPConn)
}

// connect returns both ends of a new connection, on which the task has spoken first.
func (r *rig) connect(addr string) (client, task *net.TCPConn) {
	client, task = r.own(net.Dial("tcp", addr)), r.own(r.server.Accept())
	task.Write([]byte{1})
	if _, err := client.Read(make([]byte, 1)); err != nil {
		r.t.Fatal(err)
	}
	return client, task
}

func transfer(t *testing.T, from, to *net.TCPConn, size int) {
	t.Helper()
	data := make([]byte, size)
	rand.Read(data)
	go func() { from.Write(data); from.CloseWrite() }()
	if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, data) {
		t.Errorf("got %d bytes and error %v, want the %d that were sent", len(got), err, size)
	}
}

func wantReset(t *testing.T, conn net.Conn) {
	t.Helper()
	if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the connection ended with %v, want a reset", err)
	}
}

func TestEitherSideClosesItsHalfFirst(t *testing.T) {
	r := newRig(t)
	addr := r.forward("db:5432")
	for _, size := range []int{0, 1, 6 << 20} {
		client, task := r.connect(addr)
		transfer(t, client, task, size)
		transfer(t, task, client, size)
		client, task = r.connect(addr)
		transfer(t, task, client, size)
		transfer(t, client, task, size)
	}
}

func TestFailuresAreResets(t *testing.T) {
	r := newRig(t)
	addr := r.forward("db:5432")
	client, task := r.connect(addr)
	(<-r.logins).Close()
	wantReset(t, client)
	wantReset(t, task)
	r.problems.await(t, "lost on the way")

	client, task = r.connect(addr)
	task.SetLinger(0)
	task.Close()
	wantReset(t, client)

	client, task = r.connect(addr)
	client.SetLinger(0)
	client.Close()
	wantReset(t, task)
}

func TestStalledConnectionsShareOneLogin(t *testing.T) {
	r := newRig(t)
	addr := r.forward("db:5432")
	var stalled sync.WaitGroup
	plenty := make([]byte, 64<<20)
	for range 3 {
		client, task := r.connect(addr)
		for _, c := range []net.Conn{client, task} {
			c.SetWriteDeadline(time.Now().Add(time.Second))
			stalled.Go(func() { c.Write(plenty) })
		}
	}
	stalled.Wait()
	for range 120 {
		client, task := r.connect(addr)
		transfer(t, client, task, 100)
	}
	if len(r.logins) != 1 {
		t.Errorf("%d connections to the API, want 1", len(r.logins))
	}
}

func TestChoiceOfTask(t *testing.T) {
	r := newRig(t)
	reaches := func(addr, want string) {
		t.Helper()
		r.connect(addr)
		if got := <-r.chosen; got != want {
			t.Errorf("reached task %s, want %s", got, want)
		}
	}
	anySlot, first, second := r.forward("db:5432"), r.forward("db.1:5432"), r.forward("db.2:5432")
	reaches(anySlot, "one")
	reaches(second, "two")
	r.audit.await(t, `"path":"/mesh/forward/db.2:5432","name":"db.2.two","status":200`) // while the connection is open

	r.Change(func(tx *store.Tx) error {
		old := *tx.Task("one")
		old.DesiredState = swarm.TaskStateShutdown
		tx.Update(&old)
		return nil
	})
	r.addTask("db", 1, "cutoff", "node2id")
	reaches(anySlot, "two")
	time.AfterFunc(300*time.Millisecond, func() { r.addTask("db", 1, "next", "node1id") })
	reaches(first, "next")
	reaches(anySlot, "two")

	r.addTask("db.2", 1, "dotted", "node1id")
	reaches(r.forward("db.2:5432"), "dotted")
	reaches(r.forward("db.2.1:5432"), "dotted")
}

func TestClosedPort(t *testing.T) {
	r := newRig(t)
	wantReset(t, r.own(net.Dial("tcp", r.forward("db:80"))))
	r.problems.await(t, "db:80: task db.1.one on node node1: nothing listens on port 80")
	r.audit.await(t, `"status":502`)
}

func TestRefusals(t *testing.T) {
	r := newRig(t)
	_, taken, _ := net.SplitHostPort(r.server.Addr().String())
	for arg, want := range map[string]string{
		"db": "such as db:5432", "0:db:53/udp": "TCP port", "0:../db:80": "such as", "db:0": "between 1 and 65535", "70000:db:80": "local port",
		"0.0.0.0:80:db:80": "loopback", "0:id:80": "service id not found", "0:db.3:80": "no slot 3", taken + ":db:80": "already in use",
	} {
		if err := meshctlforward.Run(t.Context(), r, []string{"0:db:5432", arg}, io.Discard, io.Discard); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", arg, err, want)
		}
	}
	r.Do("POST", "/mesh/forward", nil, "Upgrade", "websocket").Want(400, "use meshctl forward")
}

func TestOpenSessionsKeepWaking(t *testing.T) {
	for cause, open := range map[string]func(*rig){
		"a forwarded connection": func(r *rig) { r.connect(r.forward("db:5432")) },
		"an exec": func(r *rig) {
			if _, err := forwardapi.Wake.For("db.2").Open(r.t.Context(), meshapi.New(r), nil); err != nil {
				r.t.Fatal(err)
			}
		},
	} {
		t.Run(cause, func(t *testing.T) {
			r := newRig(t)
			sleep := func(tx *store.Tx) error {
				s := *tx.Service("iddb")
				s.Spec.Labels = map[string]string{"mesh.idle": "1m", "mesh.http.host": "db.example.com"}
				s.Spec.Mode.Replicated, s.Sleep = &swarm.ReplicatedService{Replicas: new(uint64(2))}, &store.Sleep{Stopped: true}
				tx.Update(&s)
				return nil
			}
			r.Change(sleep)
			open(r)
			if got := r.Control.Service("db").WokenBy; got != cause {
				t.Errorf("woken by %q, want %q", got, cause)
			}
			r.Change(sleep)
			eventually.True(t, "a further wake", func() bool { return !r.Control.Service("db").Asleep() })
		})
	}
}
