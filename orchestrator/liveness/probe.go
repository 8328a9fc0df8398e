package liveness

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// DaemonGrace is how much longer than its lease a node may be silent while its host responds.
	// Then only the daemon is gone, because of an upgrade or a crash, and the tasks still run. On an
	// overloaded machine it can take 15 seconds to be back.
	DaemonGrace = 20 * time.Second
	// answerTimeout is short, because it delays the replacement of tasks on hosts that are down.
	answerTimeout = 250 * time.Millisecond
)

// HostProbe returns a function that reports whether a host responds to a TCP connection. That it refuses the connection is a
// response, too. The port has to be one that the firewalls of nodes accept from each other: at other ports many hosts do not respond.
func HostProbe(port uint16) func(context.Context, netip.Addr) bool {
	return func(ctx context.Context, addr netip.Addr) bool {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		var d net.Dialer
		conn, err := d.DialContext(ctx, "tcp", netip.AddrPortFrom(addr, port).String())
		if err == nil {
			conn.Close()
			return true
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	}
}

// reachableHosts returns the nodes whose lease has expired but whose host responds.
func (m *Monitor) reachableHosts(ctx context.Context, now time.Time) map[string]bool {
	if m.cfg.HostResponds == nil {
		return nil
	}
	silent := map[string]netip.Addr{}
	m.cfg.Store.View(func(v *store.View) {
		for _, n := range v.Nodes() {
			_, since := m.ledger.lastHeartbeat(n.ID, now)
			silence := now.Sub(since)
			if n.Status.State == swarm.NodeStateReady && n.DataAddr.IsValid() && silence > m.downAfter() && silence <= m.downAfter()+DaemonGrace {
				silent[n.ID] = n.DataAddr
			}
		}
	})
	var mu sync.Mutex
	var probes sync.WaitGroup
	out := map[string]bool{}
	for id, addr := range silent {
		probes.Go(func() {
			if m.cfg.HostResponds(ctx, addr) {
				mu.Lock()
				out[id] = true
				mu.Unlock()
			}
		})
	}
	probes.Wait()
	return out
}
