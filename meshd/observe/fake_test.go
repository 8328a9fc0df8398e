package observe

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/observe/responses"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/link"
)

func at(s string) netip.Addr { return netip.MustParseAddr(s) }

func ap(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }

// fakes implements the parts of a node.
type fakes struct {
	drops       map[string]uint64
	dropsErr    error
	differences []overlay.Difference
	lasting     int // the number of calls that return differences, or negative for all
	paths       map[netip.Addr]overlay.Path
	readings    int // the number of calls of Paths
	limit       int
	links       []report.Peer
	attached    []overlay.Attachment
	encrypted   []overlay.EncryptedPeer
	held        ipvs.State
	flows       []ebpf.Flow
	ejected     []ipvs.Ejected
	resolver    *dns.Server
	deaf        map[netip.AddrPort]error
	view        View
	member      Member
	overlaps    map[string]error // by the name of a network
	inside      netip.Addr
	engineDirs  []string
	policy      fakePolicy
	proxyText   string
	proxyErr    error
	onSnapshot  func()
}

func (f *fakes) Snapshot() View {
	if f.onSnapshot != nil {
		f.onSnapshot()
	}
	return f.view
}

func (f *fakes) Overlap(n protocol.Network) error { return f.overlaps[n.Name] }
func (f *fakes) Inside(addr netip.Addr) bool      { return addr == f.inside }

func (f *fakes) DataPath() string                       { return "" }
func (f *fakes) MapFills() ([]MapFill, error)           { return []MapFill{{"balancer", "slots", 7, 100}}, nil }
func (f *fakes) Limits() []overlimit.Status             { return nil }
func (f *fakes) UserChains() (report.UserChains, error) { return nil, nil }
func (f *fakes) Sockets() ([]Socket, error)             { return nil, nil }

func (f *fakes) ConnectionTables() (map[string]conntable.Status, error) {
	return map[string]conntable.Status{"balancer": {Connections: 3, Limit: 1024, Refused: 2}}, nil
}

func (f *fakes) Metrics(context.Context) ([]byte, error)            { return []byte(f.proxyText), f.proxyErr }
func (f *fakes) Requests(context.Context) ([]measure.Sample, error) { return nil, f.proxyErr }
func (f *fakes) Redirects(task string, _ netip.AddrPort) bool       { return task == "t3" }

func (f *fakes) EngineDirs() []string       { return f.engineDirs }
func (f *fakes) Usage() []recorder.Counters { return nil }

func (f *fakes) Drops() (map[string]uint64, error) { return f.drops, f.dropsErr }
func (f *fakes) TunnelLimit() int                  { return f.limit }
func (f *fakes) Repairs() map[string]uint64        { return map[string]uint64{"route": 3} }

func (f *fakes) Transports() map[overlay.Transport]int {
	return map[overlay.Transport]int{overlay.TransportDirect: 2}
}

func (f *fakes) EncryptedPeers() []overlay.EncryptedPeer { return f.encrypted }

func (f *fakes) Differences(overlay.State) ([]overlay.Difference, error) {
	if f.lasting == 0 {
		return nil, nil
	}
	f.lasting--
	return f.differences, nil
}

func (f *fakes) Paths() (func(uint32, netip.Addr) overlay.Path, error) {
	f.readings++
	return func(_ uint32, to netip.Addr) overlay.Path {
		p, ok := f.paths[to]
		if !ok {
			p.Place = overlay.PlaceNowhere
		}
		return p
	}, nil
}

func (f *fakes) Attachments() []overlay.Attachment { return f.attached }

type fakeKeeper struct{ f *fakes }

func (fakeKeeper) Repairs() map[string]uint64 { return map[string]uint64{"service": 1} }

func (k fakeKeeper) Differences(want ipvs.State) ([]ipvs.Difference, error) {
	if len(want.Services) != len(k.f.held.Services) {
		return []ipvs.Difference{{Kind: "service", What: "web", Want: "there", Have: "nothing"}}, nil
	}
	return nil, nil
}

func (k fakeKeeper) Ejected() []ipvs.Ejected { return k.f.ejected }

func (k fakeKeeper) Ejections() map[ipvs.EjectionCount]uint64 {
	out := map[ipvs.EjectionCount]uint64{}
	for _, e := range k.f.ejected {
		out[ipvs.EjectionCount{Key: e.Key, Service: e.Service, Failure: e.Failure}]++
	}
	return out
}

type fakeBalancer struct{ f *fakes }

func (b fakeBalancer) Stats() (ebpf.Stats, error) {
	s := ebpf.Stats{Drops: map[string]uint64{"no-backend": 5}}
	for _, svc := range b.f.held.Services {
		s.Services = append(s.Services, ebpf.ServiceStats{
			Key: svc.Key, Name: "web", Counts: ebpf.Counts{Connections: 7, Packets: 70}, Refused: map[string]uint64{"no-backend": 4},
			Backends: []ebpf.BackendStats{{
				Addr:   at("10.0.1.12"),
				Counts: ebpf.Counts{Connections: 5, Bytes: 500, AnswerBytes: 600, Refusals: 1, Timeouts: 2, Resets: 3},
			}},
		})
	}
	return s, nil
}

func (b fakeBalancer) FlowsFunc(keep func(ebpf.Flow) bool) ([]ebpf.Flow, error) {
	return slices.DeleteFunc(slices.Clone(b.f.flows), func(f ebpf.Flow) bool { return !keep(f) }), nil
}
func (b fakeBalancer) Held() (ipvs.State, error) { return b.f.held, nil }

func (b fakeBalancer) Uses() (uses []ebpf.Use, _ error) {
	for _, f := range b.f.flows {
		u := ebpf.Use{Key: f.Key, Origin: f.Origin, Client: f.Client.Addr(), Backend: f.Backend.Addr(), Port: f.To.Port(), Tracked: 1}
		if !f.Closing {
			u.Open = 1
		}
		if f.Idle < 10*time.Second {
			u.Recent = 1
		}
		uses = append(uses, u)
	}
	return uses, nil
}

type fakeResolver struct {
	*dns.Server
	f *fakes
}

func (r fakeResolver) Probe(context.Context, time.Duration) map[netip.AddrPort]error { return r.f.deaf }

// twoNodes returns the parts of node a. It runs a task of "web" and a task of "client", and node b runs another task of
// "web". All of them are on network front.
func twoNodes() *fakes {
	endpoint := func(task, service, node, name, mesh string, front ...string) (protocol.Endpoint, protocol.Endpoint) {
		e := protocol.Endpoint{TaskID: task, ServiceID: service, NodeID: node, Name: name, State: protocol.EndpointServing}
		onMesh, onFront := e, e
		onMesh.Addrs = []netip.Addr{at(mesh)}
		for _, a := range front {
			onFront.Addrs = append(onFront.Addrs, at(a))
		}
		return onMesh, onFront
	}
	m1, f1 := endpoint("t1", "s1", "a", "web.1.t1", "10.255.0.11", "10.0.1.11")
	m2, f2 := endpoint("t2", "s1", "b", "web.2.t2", "10.255.0.12", "10.0.1.12")
	m3, f3 := endpoint("t3", "s2", "a", "client.1.t3", "10.255.0.13", "10.0.1.13")
	in := plan.Input{
		Self: "a", SelfAddr: at("198.18.0.1"), Interfaces: []plan.Interface{{Name: "eth0", Addrs: []netip.Addr{at("198.18.0.1")}}},
		Nodes: []protocol.Node{{ID: "a", Hostname: "node1", DataAddr: at("198.18.0.1")}, {ID: "b", Hostname: "node2", DataAddr: at("198.18.0.2")}},
		Networks: []protocol.Network{
			{
				ID: "mesh", Name: "ingress", VNI: 4096, Ingress: true, Revision: 20,
				Subnets:   []protocol.Subnet{{Prefix: netip.MustParsePrefix("10.255.0.0/16"), Gateway: at("10.255.0.1")}},
				Services:  []protocol.Service{{ID: "s1", Name: "web", Ports: []swarm.PortConfig{{PublishedPort: 8080, TargetPort: 80, Protocol: "tcp"}}}},
				Endpoints: []protocol.Endpoint{m1, m2, m3},
			},
			{
				ID: "n1", Name: "front", VNI: 4097, Revision: 20,
				Subnets:   []protocol.Subnet{{Prefix: netip.MustParsePrefix("10.0.1.0/24"), Gateway: at("10.0.1.1")}},
				Services:  []protocol.Service{{ID: "s1", Name: "web", VIPs: []netip.Addr{at("10.0.1.2")}}, {ID: "s2", Name: "client", VIPs: []netip.Addr{at("10.0.1.3")}}},
				Endpoints: []protocol.Endpoint{f1, f2, f3},
			},
			{
				ID: "n2", Name: "back", VNI: 4098, Revision: 20,
				Subnets:  []protocol.Subnet{{Prefix: netip.MustParsePrefix("10.0.2.0/24"), Gateway: at("10.0.2.1")}},
				Services: []protocol.Service{{ID: "s3", Name: "db", VIPs: []netip.Addr{at("10.0.2.2")}}},
			},
		},
		Tasks: []protocol.Assignment{assignment("t1", "web", "10.255.0.11", "10.0.1.11"), assignment("t3", "client", "10.255.0.13", "10.0.1.13")},
	}
	desired := plan.Compile(in)
	f := &fakes{
		drops: map[string]uint64{"isolated": 2}, paths: map[netip.Addr]overlay.Path{}, resolver: dns.New(dns.Config{}),
		proxyErr: os.ErrNotExist,
		view: View{
			Self: "a", Received: true, Nodes: in.Nodes, Networks: in.Networks, Tasks: in.Tasks, Desired: desired,
			Held: map[string]uint64{"mesh": 20, "n1": 20, "n2": 20},
		},
		member: Member{
			CertificateExpires: time.Unix(2000000000, 0), Tasks: map[swarm.TaskState]int{swarm.TaskStateRunning: 2},
			Raft: &consensus.Stats{Leading: true, Leader: "a", Term: 3, LastIndex: 21, CommitIndex: 20, AppliedIndex: 20, Members: 1},
		},
	}
	f.resolver.Set(desired.DNS)
	var err error
	if f.held, err = ipvs.Normalize(desired.IPVS); err != nil {
		panic(err)
	}
	for _, e := range []protocol.Endpoint{m1, f1, m3, f3} {
		vni := uint32(4097)
		if e.Addrs[0].As4()[1] == 255 {
			vni = 4096
		}
		f.attached = append(f.attached, overlay.Attachment{ID: "port-" + e.TaskID, VNI: vni, Addrs: []netip.Prefix{netip.PrefixFrom(e.Addrs[0], 24)}})
		f.paths[e.Addrs[0]] = overlay.Path{Place: overlay.PlaceHere, Network: true, Device: "mvport-" + e.TaskID, Guarded: true, MTU: 1450, Overhead: 50}
	}
	f.paths[at("10.0.1.12")] = overlay.Path{
		Place: overlay.PlaceNode, Network: true, Node: at("198.18.0.2"), Peer: true, Tunnel: true,
		Way: link.Way{Device: "eth0", Source: at("198.18.0.1"), MTU: 1500}, MTU: 1450, Overhead: 50,
	}
	f.paths[at("10.255.0.12")] = f.paths[at("10.0.1.12")]
	return f
}

func assignment(id, service, mesh, front string) protocol.Assignment {
	return protocol.Assignment{ServiceName: service, Task: swarm.Task{ID: id, Slot: 1, NodeID: "a", NetworksAttachments: []swarm.NetworkAttachment{
		{Network: swarm.Network{ID: "mesh"}, Addresses: []netip.Prefix{netip.PrefixFrom(at(mesh), 16)}},
		{Network: swarm.Network{ID: "n1"}, Addresses: []netip.Prefix{netip.PrefixFrom(at(front), 24)}},
	}}}
}

func (f *fakes) observer(t testing.TB) *Observer {
	t.Helper()
	o, err := New(Config{
		Sources: Sources{
			Dataplane: f, Kernel: f, Overlay: f, Proxy: f, Tasks: f, Policy: &f.policy,
			Reconciler: fakeKeeper{f}, Balancer: fakeBalancer{f}, Resolver: fakeResolver{f.resolver, f},
			Record:    connections.Open(filepath.Join(t.TempDir(), "record"), slog.New(slog.DiscardHandler)),
			Responses: responses.New(responses.Config{Take: func() ([]ebpf.Responses, error) { return nil, nil }}),
			Peers:     func() []report.Peer { return f.links }, Member: func() Member { return f.member },
		},
		Version: "1.2.3", Clock: func() time.Time { return time.Unix(1000, 0) },
	})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func scrape(t testing.TB, h http.Handler) string {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("status %d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

var errBroken = errors.New("broken")
