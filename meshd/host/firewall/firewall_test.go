package firewall

import (
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

func TestPortsFollowTheNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Pointer[overlay.NodePorts]
		cfg := Config{File: filepath.Join(t.TempDir(), "nodes.json"), Open: func(p overlay.NodePorts) error { open.Store(&p); return nil }, Logger: slog.Default()}
		start := func() *Firewall {
			f := New(cfg)
			f.Join(ports.Default(), []swarm.Peer{{Addr: "10.0.0.1:2377"}})
			go func() { _ = f.Run(t.Context()) }()
			return f
		}
		check := func(when, want string) {
			t.Helper()
			synctest.Wait()
			if got := fmt.Sprint(slices.SortedFunc(slices.Values(open.Load().From), netip.Addr.Compare)); got != want {
				t.Errorf("%s: open for %s, want %s", when, got, want)
			}
		}
		addr := func(i byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, i}) }
		f := start()
		check("at the start", "[10.0.0.1]")
		if want := []string{"2377/tcp", "7946/tcp", "7946/udp", "4789/udp"}; !slices.Equal(open.Load().Ports, want) {
			t.Errorf("ports %v, want %v", open.Load().Ports, want)
		}
		if err := f.Allow([]netip.Addr{addr(2), addr(9)}); err != nil {
			t.Fatal(err)
		}
		check("allowed", "[10.0.0.1 10.0.0.2 10.0.0.9]")
		f.SetNodes([]protocol.Node{{DataAddr: addr(2)}, {DataAddr: addr(3), Source: addr(4)}})
		f.SetNodes([]protocol.Node{{DataAddr: addr(3), Source: addr(4)}})
		check("an allowed machine has joined and was removed", "[10.0.0.1 10.0.0.3 10.0.0.4 10.0.0.9]")
		time.Sleep(AllowedFor)
		check("expired", "[10.0.0.1 10.0.0.3 10.0.0.4]")

		f = start()
		f.SetNodes(nil)
		check("after a restart, without a manager", "[10.0.0.1 10.0.0.3 10.0.0.4]")
		f.Leave()
		check("left", "[]")
		start()
		check("in another swarm", "[10.0.0.1]")
	})
}
