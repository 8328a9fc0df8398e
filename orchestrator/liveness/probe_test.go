package liveness

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// A node without heartbeats is marked down later if its host still responds.
func TestDaemonGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		alive, dead := netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("192.0.2.3")
		w.change(func(tx *store.Tx) {
			for id, addr := range map[string]netip.Addr{"n2": alive, "n3": dead} {
				n := *tx.Node(id)
				n.DataAddr = addr
				tx.Update(&n)
			}
		})
		var silent atomic.Bool
		m := w.start(Config{
			HostResponds: func(_ context.Context, addr netip.Addr) bool { return addr == alive && !silent.Load() },
		})
		beatFor := func(span time.Duration) {
			for end := time.Now().Add(span); time.Now().Before(end); {
				time.Sleep(time.Second)
				m.Heartbeat("n1")
			}
			synctest.Wait()
		}
		states := func(n2, n3 swarm.NodeState) {
			t.Helper()
			if got := w.node("n2").Status.State; got != n2 {
				t.Errorf("n2, whose host responds, is %s, want %s", got, n2)
			}
			if got := w.node("n3").Status.State; got != n3 {
				t.Errorf("n3, whose host does not respond, is %s, want %s", got, n3)
			}
		}
		beatFor(6 * time.Second)
		states(swarm.NodeStateReady, swarm.NodeStateDown)
		beatFor(DaemonGrace - 5*time.Second)
		states(swarm.NodeStateReady, swarm.NodeStateDown)
		beatFor(5 * time.Second)
		states(swarm.NodeStateDown, swarm.NodeStateDown)
		for _, step := range []struct {
			silent bool
			lasts  time.Duration
			want   bool
		}{
			{false, time.Minute, true}, {true, time.Second, true}, {false, 5 * time.Second, true},
			{true, 6 * time.Second, false}, {false, time.Minute, false},
		} {
			silent.Store(step.silent)
			beatFor(step.lasts)
			if n2, n3 := w.node("n2").LacksOnlyDaemon(), w.node("n3").LacksOnlyDaemon(); n2 != step.want || n3 {
				t.Errorf("after %+v, n2 has %v and n3 %v", step, n2, n3)
			}
		}
	})
}

func TestHostProbe(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	addr := l.Addr().(*net.TCPAddr).AddrPort()
	responds := HostProbe(addr.Port())
	if !responds(t.Context(), addr.Addr()) {
		t.Error("a host with an open port does not respond")
	}
	l.Close()
	if !responds(t.Context(), addr.Addr()) {
		t.Error("a host that refuses connections does not respond")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if responds(ctx, addr.Addr()) {
		t.Error("a cancelled probe succeeded")
	}
}
