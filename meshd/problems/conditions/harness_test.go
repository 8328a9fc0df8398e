package conditions

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/problems/checks"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// machine is what the sources of a node return.
type machine struct {
	free, inodes           uint64
	engine, proxy          error
	pid, entries, calls    int
	limits, proxyLimits    []overlimit.Status
	table                  conntable.Status
	traffic                routing.Traffic
	overdue                []routing.Overdue
	faults                 []routing.CallFault
	behind                 map[string]uint64
	largest                store.Condition
	renewAt                time.Time
	taken                  map[uint16]string
	outcomes               []ebpf.Outcome // of each look
	findings               []report.Finding
	lookups, failedLookups int64
	shortages              map[string]recorder.Shortages
	// suspected, unreached and givenUp are about n2.
	suspected, unreached, givenUp bool
	paths                         map[string]doctor.LinkFault
}

// cluster has a node's monitor, a store and the leader's list, in virtual time.
type cluster struct {
	*testing.T
	store *store.Store
	raft  store.Proposer
	stop  func()

	mu      sync.Mutex
	machine machine
}

func inCluster(t *testing.T, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{T: t, stop: func() {}, machine: machine{
			free: 40e9, inodes: 1e6, pid: 1, renewAt: time.Now().Add(1000 * time.Hour),
			traffic: routing.Traffic{Service: "s", Route: "shop.example", Tasks: []string{"t"}},
		}}
		c.store, c.raft = storetest.New()
		s, task := &store.Service{}, &store.Task{}
		s.ID, s.Spec.Name, s.Spec.Mode.Replicated = "s", "shop", &swarm.ReplicatedService{Replicas: new(uint64(1))}
		s.Spec.Labels = map[string]string{label.HTTPHost: "shop.example"}
		task.ID, task.ServiceID, task.NodeID, task.Slot = "t", "s", "n1", 1
		task.DesiredState, task.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
		storetest.Create(t, c.store, c.raft, &store.Cluster{Level: store.Capability}, s, task)
		for _, id := range []string{"n1", "n2"} {
			n := &store.Node{}
			n.Description = store.WithVersion(n.Description, "test")
			n.ID, n.Status.State, n.Spec.Availability = id, swarm.NodeStateReady, swarm.NodeAvailabilityActive
			storetest.Create(t, c.store, c.raft, n)
		}
		ours := slices.DeleteFunc(checks.All(), func(j check.Check) bool {
			other := true
			j.Observe(store.Event{Action: store.Create, New: &store.Conditions{}}, func(string) { other = false })
			return other
		})
		go problems.NewLoop(c.store, c.raft, nil, ours, slog.New(slog.DiscardHandler)).Run(t.Context())
		c.restart()
		c.stays(61*time.Second, "")
		test(c)
	})
}

func (c *cluster) restart() {
	c.stop()
	synctest.Wait()
	ctx, stop := context.WithCancel(c.Context())
	c.stop = stop
	go Run(ctx, Sources{
		Dataplane: c, Kernel: c, Tasks: c, Node: c, Agent: c, Peers: c, Links: c, Proxy: c, Responses: c, Certificate: c,
		StateDir: "/data", Statfs: c.statfs, Manager: true,
	}, c, slog.New(slog.DiscardHandler))
}

func (c *cluster) set(change func(*machine)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.machine)
}

func (c *cluster) get() (out machine) {
	c.set(func(m *machine) { out = *m })
	return out
}

func (c *cluster) Manager(context.Context) string      { return "manager" }
func (c *cluster) AwaitLoss(ctx context.Context)       { <-ctx.Done() }
func (c *cluster) RenewAt() time.Time                  { return c.get().renewAt }
func (c *cluster) NotAfter() time.Time                 { return c.RenewAt().Add(time.Hour) }
func (c *cluster) ProxyIdle() bool                     { return false }
func (c *cluster) Behind() (map[string]uint64, string) { return c.get().behind, "" }

func (c *cluster) UnconfirmedPorts() (string, error)            { return "", nil }
func (c *cluster) Limits() []overlimit.Status                   { return slices.Clone(c.get().limits) }
func (c *cluster) Forwarded() (int64, int64)                    { return c.get().lookups, c.get().failedLookups }
func (c *cluster) Attempts() map[ipvs.Key]attempts.Counts       { return nil }
func (c *cluster) Ping(context.Context) error                   { return c.get().engine }
func (c *cluster) EngineDirs() []string                         { return nil }
func (c *cluster) Shortages() map[string]recorder.Shortages     { return c.get().shortages }
func (c *cluster) RefusedWrites() map[string]string             { return nil }
func (c *cluster) Conditions(context.Context) []store.Condition { return nil }
func (c *cluster) Checkup() []report.Finding                    { return c.get().findings }
func (c *cluster) Stamp() string                                { return "" }
func (c *cluster) ReplacedDirectories() map[string]string       { return nil }

func (c *cluster) Intruders(context.Context) (map[string]agent.Intruder, error) { return nil, nil }

func (c *cluster) Largest(ctx context.Context, _ string) store.Condition {
	tick.Sleep(ctx, time.Minute)
	return c.get().largest
}

func (c *cluster) statfs(_ string, fs *unix.Statfs_t) error {
	*fs = unix.Statfs_t{Frsize: 1, Blocks: 252e9, Bavail: c.get().free, Files: 2e6, Ffree: c.get().inodes}
	return nil
}

func (c *cluster) Vitals(context.Context, bool) (routing.Vitals, error) {
	m := c.get()
	return routing.Vitals{
		PID: m.pid, Traffic: []routing.Traffic{m.traffic}, Overdue: m.overdue, Faults: m.faults, Taken: m.taken, Limits: m.proxyLimits,
	}, m.proxy
}

func (c *cluster) View() agent.View {
	return agent.View{Nodes: []protocol.Node{{}}, Networks: []protocol.Network{{Services: []protocol.Service{{ID: "s", Name: "shop"}}}}}
}

func (c *cluster) Traffic() ([]*ebpf.Traffic, error) {
	return []*ebpf.Traffic{{Service: ipvs.Service{Name: "shop", Backends: []ipvs.Backend{{}}}, Outcomes: c.get().outcomes}}, nil
}

func (c *cluster) ConnectionTables() (map[string]conntable.Status, error) {
	return map[string]conntable.Status{"balancer": c.get().table}, nil
}

func (c *cluster) MapFills() ([]observe.MapFill, error) {
	return []observe.MapFill{{Part: "overlay", Map: "peers", Entries: c.get().entries, Capacity: 100}}, nil
}

func (c *cluster) Doubted() map[string]bool           { return nil }
func (c *cluster) GivenUp(string) bool                { return c.get().givenUp }
func (c *cluster) Reach(context.Context, string) bool { return !c.get().unreached }

func (c *cluster) Faults() map[string]doctor.LinkFault { return c.get().paths }

func (c *cluster) Resume(peer string, f doctor.LinkFault) {
	c.set(func(m *machine) { m.paths = map[string]doctor.LinkFault{peer: f} })
}

func (c *cluster) Down() map[string]bool {
	if c.get().suspected {
		return map[string]bool{"n2": true}
	}
	return nil
}

func (c *cluster) AppliedRevisions() (map[string]uint64, <-chan struct{}) {
	return nil, make(chan struct{})
}

func (c *cluster) Call(ctx context.Context, _, _ string, in, out any) (err error) {
	c.set(func(m *machine) { m.calls++ })
	*out.(*[]store.Condition), err = record(ctx, c.store, c.raft, "n1", in.(request))
	return err
}

func (c *cluster) reasons() string {
	var all []string
	c.store.View(func(v *store.View) {
		for _, p := range v.Problems() {
			all = append(all, p.Reason)
		}
	})
	return strings.Join(all, " ")
}

func (c *cluster) stays(d time.Duration, want store.ConditionType) {
	c.Helper()
	for start := time.Now(); time.Since(start) < d; time.Sleep(time.Second) {
		if got := c.reasons(); got != string(want) {
			c.Fatalf("after %v the list has %q, want it to stay %q", time.Since(start), got, want)
		}
	}
}

func (c *cluster) becomes(want store.ConditionType) {
	c.Helper()
	for start := time.Now(); c.reasons() != string(want); time.Sleep(time.Second) {
		if time.Since(start) >= 45*time.Second {
			c.Fatalf("the list has %q, want %q", c.reasons(), want)
		}
	}
}

func requests(succeeded, failed int64) func(*machine) {
	return func(m *machine) {
		m.traffic.Succeeded += succeeded
		m.traffic.Failed += failed
		m.traffic.Total += succeeded + failed
	}
}

// connections lets a client have an ending on some ports, and another one be served, in each look.
func connections(ending ebpf.Ending, ports, served int) func(*machine) {
	return func(m *machine) {
		m.outcomes = slices.Repeat([]ebpf.Outcome{{Client: netip.MustParseAddr("192.0.2.1")}}, served)
		for i := range 20 {
			m.outcomes = append(m.outcomes, ebpf.Outcome{Client: netip.MustParseAddr("192.0.2.2"), Port: uint16(i % ports), Ending: ending})
		}
	}
}
