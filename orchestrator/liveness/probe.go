package liveness

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// DaemonGrace is how much longer than its lease a node may be silent while its host responds.
	// Then probably only the daemon is gone, because of an upgrade or a crash, and the tasks still run. On an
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

// responses holds, for the nodes whose leases have expired, when their hosts last responded.
type responses map[string]time.Time

// reachableHosts returns the nodes whose lease has expired but whose host responds. A host that has responded may miss probes for as long
// as a lease lasts. One that has failed is not asked again, because its machine may have restarted without its tasks.
func (m *Monitor) reachableHosts(ctx context.Context, now time.Time, before responses) responses {
	if m.cfg.HostResponds == nil {
		return nil
	}
	var mu sync.Mutex
	var probes sync.WaitGroup
	out := responses{}
	for _, n := range m.silentNodes(now) {
		last, known := before[n.ID]
		if !known && n.Responds { // an earlier leader has seen that
			last = now
		}
		probes.Go(func() {
			if m.cfg.HostResponds(ctx, n.ProbeAddr()) {
				last = now
				m.askDaemon(ctx, n, now)
			}
			mu.Lock()
			defer mu.Unlock()
			if now.Sub(last) <= m.downAfter() {
				out[n.ID] = last
			}
		})
	}
	probes.Wait()
	return out
}

// silentNodes returns the nodes whose hosts are to be probed. The address of a node that is down may have gone to another machine.
func (m *Monitor) silentNodes(now time.Time) (silent []*store.Node) {
	m.cfg.Store.View(func(v *store.View) {
		all := v.Nodes()
		for _, n := range all {
			_, since := m.ledger.lastHeartbeat(n.ID, now)
			sharesAddr := func(o *store.Node) bool {
				return o.ID != n.ID && o.DataAddr == n.DataAddr && o.Status.State != swarm.NodeStateDown
			}
			expired := n.Status.State == swarm.NodeStateReady && n.DataAddr.IsValid() && now.Sub(since) > m.downAfter()
			if expired || n.LacksOnlyDaemon() && !slices.ContainsFunc(all, sharesAddr) {
				silent = append(silent, n)
			}
		}
	})
	return silent
}
