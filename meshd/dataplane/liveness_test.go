package dataplane

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/gossip"
)

// backends waits until the balancer has n serving backends.
func backends(t *testing.T, told <-chan ipvs.State, n int) {
	t.Helper()
	limit := time.After(60 * time.Second)
	for {
		select {
		case s := <-told:
			if len(s.Services) == 1 && serving(s.Services[0]) == n {
				return
			}
		case <-limit:
			t.Fatalf("the balancer never got %d serving backends", n)
		}
	}
}

// serving counts the backends that are not marked Away.
func serving(s ipvs.Service) (n int) {
	for _, b := range s.Backends {
		if !b.Away {
			n++
		}
	}
	return n
}

type tellingIPVS chan ipvs.State

func (c tellingIPVS) Set(s ipvs.State) error {
	c <- s
	return nil
}

// livenessView has three nodes on loopback addresses, and a published service with a task on each of b and c.
func livenessView() agent.View {
	v := view(1)
	v.GossipKeys = [][]byte{bytes.Repeat([]byte{7}, gossip.KeySize)}
	v.Nodes = nil
	for i, id := range []string{"a", "b", "c"} {
		v.Nodes = append(v.Nodes, protocol.Node{ID: id, DataAddr: netip.AddrFrom4([4]byte{127, 80, 0, byte(i + 1)})})
	}
	n := &v.Networks[0]
	n.Services = []protocol.Service{{ID: "s", Name: "s", Ports: []swarm.PortConfig{{PublishedPort: 80, TargetPort: 80}}}}
	for i, id := range []string{"b", "c"} {
		n.Endpoints = append(n.Endpoints, protocol.Endpoint{
			TaskID: "t" + id, ServiceID: "s", NodeID: id, State: protocol.EndpointServing,
			Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 255, 0, byte(10 + i)})},
		})
	}
	return v
}

// background runs f until the returned function is called.
func background(t *testing.T, f func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// TestDeadNodeIsMaskedWithoutManager tests the whole path from a view with keys and addresses through gossip to the
// balancer.
func TestDeadNodeIsMaskedWithoutManager(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	told := make(tellingIPVS, 1024)
	data := New(Config{Overlay: &fakeOverlay{}, Policy: &fakePolicy{}, Balancer: told, Resolver: fakeDNS{}, Logger: log})
	data.machineConfig = func() ([]plan.Interface, []netip.AddrPort, dns.UpstreamOptions) {
		return nil, nil, dns.UpstreamOptions{}
	}
	v := livenessView()
	var dead atomic.Bool // whether node b is unreachable
	start := func(i int, mask func(dead, doubted map[string]bool)) (*Liveness, func()) {
		cfg := LivenessConfig{NodeID: v.Nodes[i].ID, Addr: netip.AddrPortFrom(v.Nodes[i].DataAddr, 17946), Mask: mask, Logger: log}
		l := &Liveness{cfg: cfg, gossip: gossip.New(gossip.Config{
			NodeID: cfg.NodeID, Addr: cfg.Addr, Logger: log,
			Reach: func(_ context.Context, addr netip.AddrPort) bool {
				return addr.Addr() != v.Nodes[1].DataAddr || !dead.Load()
			},
		})}
		l.Learn(v)
		return l, background(t, l.Run)
	}
	other := func(_, _ map[string]bool) {}
	defer background(t, data.Run)()
	data.Join(Identity{NodeID: "a"})
	live, stop := start(0, data.Mask)
	defer stop()
	data.Update(v)
	backends(t, told, 2)

	_, stopB := start(1, other)
	_, stopC := start(2, other)
	defer stopC()
	for limit := time.Now().Add(20 * time.Second); len(live.gossip.Alive()) != 3; {
		if time.Now().After(limit) {
			t.Fatalf("a sees %v", live.gossip.Alive())
		}
		<-time.After(10 * time.Millisecond)
	}
	dead.Store(true)
	stopB()
	backends(t, told, 1)
	dead.Store(false)
	_, stopB = start(1, other)
	defer stopB()
	backends(t, told, 2)
}

func TestJoinUnmasksNodes(t *testing.T) {
	d, _ := startDataplane(t)
	d.Mask(map[string]bool{"b": true}, nil)
	d.Join(Identity{NodeID: "a"})
	if len(d.Masked()) != 0 {
		t.Errorf("masked %v", d.Masked())
	}
}
