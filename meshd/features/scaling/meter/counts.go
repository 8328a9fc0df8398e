package meter

import (
	"maps"
	"net/netip"
	"time"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
)

// The pause after a scan is pauseFactor times as long as the scan, up to maxPause.
const pauseFactor, maxPause = 200, 5 * time.Minute

// flowPause is the longest pause that misses no datagram. A UDP flow leaves the table after conntable.IdleTime.
const flowPause = conntable.IdleTime*time.Second - 2*interval

// readConnections finds the open connections and the last use of all services. It takes the load balancer's counts, and checks them
// by a scan from time to time, or at once if the result must be exact.
func (m *Meter) readConnections(exact bool) error {
	uses, err := m.cfg.Uses()
	if err != nil {
		return err
	}
	m.owners = map[address]*service{}
	for _, s := range m.services {
		s.counted, s.hasFlows, s.busy = 0, false, map[string]bool{}
		for a, current := range s.backends {
			if current || m.owners[a] == nil {
				m.owners[a] = s
			}
		}
	}
	for _, u := range uses {
		m.addUse(u)
	}
	for _, s := range m.services {
		if s.dead > 0 { // if the count has fallen, it may have lost the dead ones
			s.dead = max(min(s.dead, s.counted-s.open), 0)
		}
		s.open = s.counted - s.dead
	}
	if exact || m.scanIsDue() {
		began := time.Now()
		if err := m.scan(); err != nil {
			return err
		}
		m.nextScan = began.Add(min(pauseFactor*time.Since(began), maxPause))
	}
	for _, s := range m.services {
		maps.DeleteFunc(s.backends, func(_ address, current bool) bool { return !current })
	}
	return nil
}

func (m *Meter) addUse(u ebpf.Use) {
	backend := address{u.VNI, u.Backend}
	s, maybeProxy := m.serviceOf(backend, u.Called, !u.Called.IsValid())
	if s == nil {
		return
	}
	if u.LastClient.IsValid() && !maybeProxy {
		s.noteUse(u.Idle, u.LastClient)
	}
	switch {
	case u.Open == 0:
	case u.Protocol == ipvs.UDP:
		s.hasFlows = true
	case u.Local && s.backends[backend]:
		s.counted += u.Open
		s.busy[s.tasks[backend]] = true
	}
}

// serviceOf returns the service for which connections count, or nil. Only the entry node can tell its proxy from a client of a
// published port. So that node records the use if the client is maybeProxy.
func (m *Meter) serviceOf(backend address, called netip.Addr, relayed bool) (_ *service, maybeProxy bool) {
	s := m.owners[backend]
	if s == nil || called.IsValid() && called == m.gateway { // the proxy counts its requests, without its health checks
		return nil, false
	}
	maybeProxy = relayed && s.wasProxied
	if maybeProxy && !s.published {
		return nil, false
	}
	return s, maybeProxy
}

// scanIsDue reports whether the counts leave a doubt. They include connections whose ends have vanished, and miss datagrams.
func (m *Meter) scanIsDue() bool {
	rested := !time.Now().Before(m.nextScan)
	for _, s := range m.services {
		urgent := s.open == 0 && (time.Since(s.used) >= s.after/2 || time.Since(m.scanned) >= flowPause)
		if s.after > 0 && s.hasFlows && (rested || urgent) {
			return true
		}
		if rested && s.countsConnections() && s.counted > 0 {
			return true
		}
	}
	return rested && len(m.open) > 0
}
