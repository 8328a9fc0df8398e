package meter

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

var task, caller, gateway = netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.9")

// node has a service db, whose task and caller share the test's network namespace.
type node struct {
	*Meter
	t              *testing.T
	table          []ebpf.Contact
	proxies        []map[string]routing.Use
	samples, scans atomic.Int32

	lock    sync.Mutex
	view    agent.View
	applied uint64
	changed chan struct{}
}

func newNode(t *testing.T) *node {
	n := &node{t: t, changed: make(chan struct{})}
	n.Meter = New(Config{
		Dataplane: n, File: filepath.Join(t.TempDir(), "meter"), Logger: slog.New(slog.DiscardHandler),
		Uses: n.uses,
		Contacts: func(visit func(ebpf.Contact)) error {
			n.scans.Add(1)
			for _, c := range n.table {
				visit(c)
			}
			return nil
		},
		Namespace: func(uint32, netip.Addr) (*os.File, error) { return os.Open("/proc/self/ns/net") },
		Proxies:   func(context.Context) ([]map[string]routing.Use, error) { return n.proxies, nil },
		CPU:       func(string) (float64, int) { return 0, 0 },
		Held:      func(string) int { return 0 },
		Deaf:      func(string) (bool, error) { return true, nil },
	})
	n.began = n.began.Add(-time.Hour)
	n.set(1, db(false))
	return n
}

// uses counts the table as a load balancer does that misses the ends of connections.
func (n *node) uses() (uses []ebpf.Use, _ error) {
	n.samples.Add(1)
	for _, c := range n.table {
		u := ebpf.Use{Backend: c.Backend, Called: c.Called, Idle: c.Idle, Local: true}
		if !c.Relayed {
			u.Called = cmp.Or(c.Called, task)
		}
		if c.Taken {
			u.LastClient = c.Client
		}
		if c.Local.IsValid() {
			u.Open = 1
		}
		uses = append(uses, u)
	}
	return uses, nil
}

func db(sleeping bool) protocol.Network {
	return protocol.Network{
		Ingress: true, Revision: 1, Subnets: []protocol.Subnet{{Gateway: gateway}},
		Services:  []protocol.Service{{ID: "db", Wait: time.Second, Sleeping: sleeping, Labels: map[string]string{label.Idle: "15m", label.HTTPHost: "db.example"}}},
		Endpoints: []protocol.Endpoint{{ServiceID: "db", Addrs: []netip.Addr{task}}},
	}
}

func (n *node) set(applied uint64, networks ...protocol.Network) {
	n.lock.Lock()
	defer n.lock.Unlock()
	close(n.changed)
	n.view, n.applied, n.changed = agent.View{Nodes: []protocol.Node{{}}, Networks: networks}, applied, make(chan struct{})
}

func (n *node) View() agent.View {
	n.lock.Lock()
	defer n.lock.Unlock()
	return n.view
}

func (n *node) AppliedRevisions() (map[string]uint64, <-chan struct{}) {
	n.lock.Lock()
	defer n.lock.Unlock()
	return map[string]uint64{"": n.applied}, n.changed
}

func (n *node) must(err error) {
	if n.t.Helper(); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) use(sleeping bool) demand.Use {
	r, err := n.Report(n.t.Context(), demand.Query{Services: []string{"db"}, Sleeping: sleeping})
	if n.must(err); r["db"].Partial {
		n.t.Fatal("db cannot be measured")
	}
	return r["db"]
}

func (n *node) wantOpen(what string, want float64) {
	n.t.Helper()
	eventually.True(n.t, what, func() bool {
		n.nextScan = time.Time{}
		u := n.use(false)
		return u.Connections == want && (u.Idle == 0) == (want > 0)
	})
}

func (n *node) connect(published bool) (client *net.TCPConn, server net.Conn) {
	l, err := net.Listen("tcp", task.String()+":0")
	n.must(err)
	defer l.Close()
	client, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	n.must(err)
	server, err = l.Accept()
	n.must(err)
	n.t.Cleanup(func() { client.Close(); server.Close() })
	c := ebpf.Contact{Client: caller, Backend: task, Taken: true, Idle: 12 * time.Hour}
	if c.Local, c.Remote = netip.MustParseAddrPort(client.LocalAddr().String()), netip.MustParseAddrPort(l.Addr().String()); published {
		c.Local, c.Remote = c.Remote, c.Local
	}
	n.table = []ebpf.Contact{c}
	return client, server
}

func TestSocketsDecideWhatIsOpen(t *testing.T) {
	need.Network(t)
	n := newNode(t)
	for _, published := range []bool{false, true} {
		client, server := n.connect(published)
		n.wantOpen("a silent connection counts", 1)
		n.must(client.CloseWrite())
		io.ReadAll(server)
		n.wantOpen("a half-closed one counts", 1)
		n.table = nil
		n.wantOpen("an evicted one counts", 1)
		n.Meter = New(n.cfg)
		n.wantOpen("it counts after a restart", 1)
		server.Close()
		n.wantOpen("a closed one does not count", 0)
	}
	_, server := n.connect(false)
	server.Close()
	n.wantOpen("one that the server has closed does not count", 0)
	n.connect(true)
	n.table[0].Idle = maxSilence
	n.wantOpen("a vanished client does not count", 0)
	n.connect(true)
	n.table[0].Called = gateway
	n.wantOpen("the proxy's pool does not count", 0)
	n.connect(true)
	n.table[0].Relayed = true
	n.wantOpen("nor does that of another node", 0)
	withPort := db(false)
	withPort.Services[0].Ports = []swarm.PortConfig{{PublishedPort: 8080}}
	n.set(1, withPort)
	n.wantOpen("it may be a client of a published port", 1)
	n.connect(false)
	n.cfg.Namespace = func(uint32, netip.Addr) (*os.File, error) { return nil, nil }
	n.wantOpen("a removed caller does not count", 0)
}

func TestSleepingIsExact(t *testing.T) {
	const refused = -1
	for name, c := range map[string]struct {
		prepare func(*node)
		want    time.Duration
	}{
		"unused":         {func(*node) {}, time.Hour},
		"still awake":    {func(n *node) { n.set(1, db(false)) }, refused},
		"not applied":    {func(n *node) { n.set(0, db(true)) }, refused},
		"applied late":   {func(n *node) { n.set(0, db(true)); time.AfterFunc(time.Second, func() { n.set(1, db(true)) }) }, time.Hour + time.Second},
		"no view":        {func(n *node) { n.view = agent.View{} }, refused},
		"proxy behind":   {func(n *node) { n.proxies = []map[string]routing.Use{{}, {"db": {Awake: true}}} }, refused},
		"draining proxy": {func(n *node) { n.proxies = []map[string]routing.Use{{"db": {Idle: time.Minute}}, {"db": {}}} }, 0},
		"handshake":      {func(n *node) { n.table = []ebpf.Contact{{Backend: task, Pending: true}} }, 0},
		"refused client": {func(n *node) { n.table = []ebpf.Contact{{Backend: task}} }, time.Hour},
		"health checks": {func(n *node) {
			n.view.Networks[0].Services[0].Ports = []swarm.PortConfig{{PublishedPort: 8080}}
			n.table = []ebpf.Contact{{Backend: task, Called: gateway, Taken: true}, {Backend: task, Relayed: true, Taken: true}}
		}, time.Hour},
		"held":    {func(n *node) { n.cfg.Held = func(string) int { return 1 } }, 0},
		"no eBPF": {func(n *node) { n.cfg.Contacts = func(func(ebpf.Contact)) error { return errors.ErrUnsupported } }, refused},
		"no proxy": {func(n *node) {
			n.cfg.Proxies = func(context.Context) ([]map[string]routing.Use, error) { return nil, os.ErrNotExist }
		}, refused},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t)
			n.set(1, db(true))
			c.prepare(n)
			r, err := n.Report(t.Context(), demand.Query{Services: []string{"db", "other"}, Sleeping: true})
			if doubt := err != nil || r["db"].Partial; doubt != (c.want == refused) || !doubt && (len(r) != 1 || r["db"].Idle != c.want) {
				t.Errorf("%s: got %v, %v, want %v", name, r, err, c.want)
			}
		})
	}
}

func TestFailedProxySparesOtherServices(t *testing.T) {
	n, mesh := newNode(t), db(false)
	mesh.Services = append(mesh.Services, protocol.Service{ID: "plain", Labels: map[string]string{label.Idle: "15m"}})
	n.set(1, mesh)
	n.cfg.Proxies = func(context.Context) ([]map[string]routing.Use, error) { return nil, os.ErrNotExist }
	r, err := n.Report(t.Context(), demand.Query{Services: []string{"db", "plain"}})
	if n.must(err); !r["db"].Partial || r["plain"].Partial || r["plain"].Idle < time.Hour {
		t.Errorf("got %v, want doubt only about db", r)
	}
}

func TestEarlierSleepConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, mesh, q := newNode(t), db(true), demand.Query{Services: []string{"db"}, Sleeping: true, Revision: 3}
		n.set(1, mesh)
		if _, err := n.Report(t.Context(), q); err == nil {
			t.Error("a node confirms the sleep, although it has yet to apply the wake before it")
		}
		n.set(3, mesh)
		_, err := n.Report(t.Context(), q)
		n.must(err)
		delete(mesh.Services[0].Labels, label.HTTPHost)
		n.set(1, mesh)
		if _, err := n.Report(t.Context(), q); err != nil {
			t.Errorf("a network without clients delays the sleep: %v", err)
		}
	})
}

func TestSamplesOnlyWhileAwake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.table = []ebpf.Contact{{Client: caller, Backend: task, Taken: true}}
		n.set(1, db(true))
		go n.Run(t.Context())
		time.Sleep(time.Hour)
		n.set(1, db(false))
		time.Sleep(time.Second)
		n.set(1) // the node's only caller was a job
		time.Sleep(time.Minute - time.Second)
		if samples, idle := n.samples.Load(), n.use(false).Idle; samples != 1 || idle != time.Minute-interval {
			t.Errorf("%d samples and idle for %v, want one that sees the job's use", samples, idle)
		}
	})
}

func TestFilledVolumeAlsoStopsEarlierLeaders(t *testing.T) {
	n := newNode(t)
	n.set(1, db(true))
	own := protocol.Assignment{Task: swarm.Task{ID: "a", ServiceID: "db", DesiredState: swarm.TaskStateRunning}}
	own.Service.Labels = db(true).Services[0].Labels
	n.view.Tasks = []protocol.Assignment{own}
	if u := n.use(true); !u.Deaf {
		t.Errorf("got %+v, want a task that is deaf", u)
	}
}

func TestSilentClientsAreProbed(t *testing.T) {
	need.Network(t)
	n := newNode(t)
	_, server := n.connect(true)
	n.must(server.(*net.TCPConn).SetKeepAlive(false))
	raw, err := server.(*net.TCPConn).SyscallConn()
	n.must(err)
	for want, silence := range []time.Duration{time.Minute, time.Hour} {
		n.table[0].Idle = silence
		n.wantOpen("the connection counts", 1)
		n.must(raw.Control(func(fd uintptr) {
			if got, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE); got != want {
				t.Errorf("after %v of silence, SO_KEEPALIVE is %d (%v), want %d", silence, got, err, want)
			}
		}))
	}
}

func TestCountsSpareScans(t *testing.T) {
	need.Network(t)
	n := newNode(t)
	n.table = []ebpf.Contact{{Client: caller, Backend: task, Taken: true, Idle: time.Minute}}
	if u := n.use(false); n.scans.Load() != 0 || u.Idle >= time.Hour {
		t.Errorf("got %+v after %d scans, want the last use without any", u, n.scans.Load())
	}
	_, server := n.connect(true)
	server.Close()
	n.wantOpen("a dead connection does not count", 0)
	n.nextScan = time.Now().Add(time.Hour)
	n.scans.Store(0)
	n.table = append(n.table, n.table[0], n.table[0])
	if u := n.use(false); n.scans.Load() != 0 || u.Connections != 2 {
		t.Errorf("got %+v after %d scans, want two new connections without any", u, n.scans.Load())
	}
}

func TestOnlyLoadLeavesOutWhatIsElsewhere(t *testing.T) {
	own := protocol.Assignment{Task: swarm.Task{ServiceID: "db"}}
	own.Service.Labels = db(false).Services[0].Labels
	for name, prepare := range map[string]func(*node){
		"nothing": func(*node) {},
		"a task":  func(n *node) { n.view.Tasks = []protocol.Assignment{own} },
		"load":    func(n *node) { n.cfg.Held = func(string) int { return 1 } },
		"a doubt": func(n *node) { n.cfg.Uses = func() ([]ebpf.Use, error) { return nil, errors.ErrUnsupported } },
	} {
		n := newNode(t)
		prepare(n)
		r, err := n.Report(t.Context(), demand.Query{Services: []string{"db"}, OnlyLoad: true})
		if err != nil || (len(r) == 0) != (name == "nothing") {
			t.Errorf("with %s: got %v, %v", name, r, err)
		}
	}
}
