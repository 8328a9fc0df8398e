package dataplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ipvstest"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/test/support/eventually"
)

// fakeOverlay records the states that it gets, and fails on demand.
type fakeOverlay struct {
	mu   sync.Mutex
	sets []overlay.State
	fail error
}

func (f *fakeOverlay) Set(s overlay.State) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sets = append(f.sets, s)
	return f.fail
}

func (f *fakeOverlay) TunnelLimit() int { return 1430 }

func (f *fakeOverlay) failWith(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fail = err
}

func (f *fakeOverlay) newest() (s overlay.State, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.sets) > 0 {
		s = f.sets[len(f.sets)-1]
	}
	return s, len(f.sets)
}

type fakeDNS struct{}

func (fakeDNS) Set(dns.State) {}

// startDataplane runs a data plane with fake parts until the test ends.
func startDataplane(t *testing.T) (*Dataplane, *fakeOverlay) {
	t.Helper()
	o := &fakeOverlay{}
	d := New(Config{
		Overlay: o, Policy: &fakePolicy{}, Balancer: &ipvstest.Fake{}, Resolver: fakeDNS{},
		Logger: slog.New(slog.DiscardHandler),
	})
	d.machineConfig = func() ([]plan.Interface, []netip.AddrPort, dns.UpstreamOptions) {
		return nil, nil, dns.UpstreamOptions{}
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return d, o
}

func view(revision uint64) agent.View {
	return agent.View{
		Nodes: []protocol.Node{{ID: "a", DataAddr: netip.MustParseAddr("192.0.2.1")}},
		Networks: []protocol.Network{{
			ID: "mesh", Name: "ingress", VNI: 4096, Ingress: true, Revision: revision,
			Subnets: []protocol.Subnet{{Prefix: netip.MustParsePrefix("10.255.0.0/16"), Gateway: netip.MustParseAddr("10.255.0.1")}},
		}},
	}
}

func ready(t *testing.T, d *Dataplane, revision uint64) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return d.Ready(ctx, "mesh", revision)
}

func TestKernelKeepsItsStateUntilTheFirstView(t *testing.T) {
	d, o := startDataplane(t)
	d.Join(Identity{NodeID: "a"})
	d.Update(agent.View{}) // the view of an agent before its first session
	d.Update(view(7))
	if err := ready(t, d, 7); err != nil {
		t.Fatal(err)
	}
	o.mu.Lock() // Run may apply the view once more
	defer o.mu.Unlock()
	for _, s := range o.sets {
		if len(s.Networks) == 0 {
			t.Errorf("the kernel was emptied: %+v", s)
		}
	}
}

func TestReadyWaitsForTheRevision(t *testing.T) {
	d, _ := startDataplane(t)
	d.Join(Identity{NodeID: "a"})
	d.Update(view(7))
	if err := ready(t, d, 7); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := d.Ready(ctx, "mesh", 8); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Ready(8) = %v while the kernel holds 7", err)
	}
	d.Update(view(9))
	if err := ready(t, d, 8); err != nil {
		t.Errorf("Ready(8) = %v when the kernel holds 9", err)
	}
}

func TestFailureIsRetriedAndNotAcknowledged(t *testing.T) {
	d, o := startDataplane(t)
	o.failWith(errors.New("no such device"))
	d.Join(Identity{NodeID: "a"})
	d.Update(view(3))
	for _, n := o.newest(); n < 2; _, n = o.newest() { // two attempts
		if ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond); d.Ready(ctx, "mesh", 1) == nil {
			t.Fatal("Ready returned although the update failed")
		} else {
			cancel()
		}
	}
	o.failWith(nil)
	if err := ready(t, d, 3); err != nil {
		t.Errorf("after the fault: %v", err)
	}
}

// While the overlay fails, names and load balancers must still drop tasks that ended.
func TestPartsFailIndependently(t *testing.T) {
	d, o := startDataplane(t)
	o.failWith(errors.New("no such device"))
	d.Join(Identity{NodeID: "a"})
	v := view(3)
	v.Networks[0].Services = []protocol.Service{{ID: "s", Name: "web", Ports: []swarm.PortConfig{{Protocol: "tcp", TargetPort: 80, PublishedPort: 8080}}}}
	d.Update(v)
	deadline := time.Now().Add(time.Minute)
	for {
		held, err := d.cfg.Balancer.(*ipvstest.Fake).Held()
		if err == nil && len(held.Services) == 1 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the load balancer has %v, %v", held.Services, err)
		}
		time.Sleep(5 * time.Millisecond)
	}
	if held, _ := d.AppliedRevisions(); held["mesh"] != 0 {
		t.Errorf("the failed update was acknowledged: %v", held)
	}
}

// A network that fails delays no other network's acknowledgement.
func TestNetworksAreAcknowledgedSeparately(t *testing.T) {
	d, o := startDataplane(t)
	d.Join(Identity{NodeID: "a"})
	with := func(revision uint64) agent.View {
		v := view(revision)
		v.Networks = append(v.Networks, protocol.Network{ID: "front", VNI: 4097, Revision: revision}, protocol.Network{ID: "back", VNI: 4098, Revision: revision})
		return v
	}
	d.Update(with(3))
	if err := ready(t, d, 3); err != nil {
		t.Fatal(err)
	}
	o.failWith(fmt.Errorf("overlay: %w", errors.Join(&overlay.NetworkError{VNI: 4097, Err: errors.New("full")}, &overlay.NetworkError{VNI: 4099, Err: errors.New("full")})))
	d.cfg.Balancer.(*ipvstest.Fake).Fail(&ipvs.NetworkError{VNI: 4097, Err: errors.New("full")})
	d.Update(with(4))
	if err := ready(t, d, 4); err != nil {
		t.Fatal(err)
	}
	if held, _ := d.AppliedRevisions(); held["front"] != 3 || held["back"] != 4 {
		t.Errorf("held: %v", held)
	}
	d.cfg.Balancer.(*ipvstest.Fake).Fail(errors.Join(&ipvs.NetworkError{VNI: 4097, Err: errors.New("full")}, errors.New("no such device")))
	_, n := o.newest()
	d.Update(with(5))
	for _, now := o.newest(); now < n+2; _, now = o.newest() { // an error that is not about a network affects all of them
		if held, _ := d.AppliedRevisions(); held["back"] == 5 {
			t.Fatalf("held: %v", held)
		}
		time.Sleep(time.Millisecond)
	}
	o.failWith(nil)
	d.cfg.Balancer.(*ipvstest.Fake).Fail(nil)
	if err := ready(t, d, 5); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "front has revision 5 after the fault", func() bool {
		held, _ := d.AppliedRevisions()
		return held["front"] == 5
	})
}

func TestLeavingEmptiesTheDataPlane(t *testing.T) {
	d, o := startDataplane(t)
	d.Join(Identity{NodeID: "a", Addr: netip.MustParseAddr("192.0.2.1"), Port: 4789})
	d.Update(view(3))
	if err := ready(t, d, 3); err != nil {
		t.Fatal(err)
	}
	if s, _ := o.newest(); len(s.Networks) != 1 || s.VXLANPort != 4789 {
		t.Fatalf("overlay = %+v", s)
	}
	d.Leave()
	deadline := time.Now().Add(time.Minute)
	for s, _ := o.newest(); len(s.Networks) != 0; s, _ = o.newest() {
		if time.Now().After(deadline) {
			t.Fatalf("overlay after leaving = %+v", s)
		}
		_, changed := d.AppliedRevisions()
		select {
		case <-changed:
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Reading the machine's addresses is slow when many containers run, and each container causes a new view.
func TestMachineIsReadAfterChangesOnly(t *testing.T) {
	d := New(Config{Policy: &fakePolicy{}, Logger: slog.New(slog.DiscardHandler)})
	reads := 0
	d.machineConfig = func() ([]plan.Interface, []netip.AddrPort, dns.UpstreamOptions) {
		reads++
		return nil, nil, dns.UpstreamOptions{}
	}
	for _, step := range []struct {
		change func()
		want   int
	}{{func() {}, 1}, {func() { d.Update(view(1)) }, 1}, {d.Refresh, 2}, {func() { d.Mask(nil, nil) }, 2}} {
		step.change()
		if d.lastMachine(); reads != step.want {
			t.Errorf("read %d times, want %d", reads, step.want)
		}
	}
}
