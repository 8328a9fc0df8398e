package ebpf

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/internal/tick"
)

// CheckSockets lets a table that fills up remove half-closed connections that no longer exist. list visits the TCP connections of
// a container of this node, and reports whether it could.
func (b *Balancer) CheckSockets(list func(vni uint32, container netip.Addr, visit func(local, remote netip.AddrPort)) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sockets = list
}

// startSweepsLocked starts the goroutine that removes expired entries. Close ends it.
func (b *Balancer) startSweepsLocked() {
	if b.stopSweeps != nil || b.config.manualSweeps {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.stopSweeps = cancel
	b.sweeps.Go(func() { b.sweepRegularly(ctx) })
}

func (b *Balancer) sweepRegularly(ctx context.Context) {
	var schedule conntable.Schedule
	probed, hourly := time.Now(), rate.Sometimes{Interval: time.Hour}
	for first := true; first || tick.Sleep(ctx, conntable.SweepInterval); first = false {
		if !b.miscounted.Swap(false) && !schedule.Due(b.connections()) {
			continue
		}
		began := time.Now()
		s := b.newSweep()
		if s == nil {
			b.miscounted.Store(true)
			continue
		}
		err := s.run()
		schedule = conntable.Swept(began)
		if time.Since(probed) >= conntable.QuietInterval {
			probed = began
			err = errors.Join(err, b.tickle(s.doubtful))
		}
		if err != nil {
			s.log.Warn("cannot remove expired connections", "error", err)
		}
		if s.affinitiesFull {
			hourly.Do(func() { s.log.Warn("affinity table full, further clients keep their task only until the tasks change") })
		}
	}
}

func (b *Balancer) connections() conntable.Table {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.connectionsLocked()
}

func (b *Balancer) connectionsLocked() conntable.Table {
	return conntable.Table{
		Limit:     conntable.Limit(b.config.Connections),
		Occupancy: b.objects.Occupancy, Admission: b.objects.Admission, NoMemory: b.objects.NoMemory,
	}
}

// newSweep returns a sweep of the current maps, or nil if the programs do not use them yet.
func (b *Balancer) newSweep() *sweep {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.running {
		return nil
	}
	s := &sweep{maps: &b.objects.balanceMaps, table: b.connectionsLocked(), log: b.config.Logger, now: conntable.Now()}
	s.backends, s.missing, s.missingBefore = map[backendKey]bool{}, map[backendKey]uint32{}, b.missing
	b.missing, s.sockets = s.missing, s.table.Sockets(b.sockets)
	for k := range all[backendKey, uint32](s.maps.Backends, &s.err) {
		s.backends[k] = true
	}
	for k := range all[clientKey, clientEntry](s.maps.Clients, &s.err) {
		s.backends[backendKey{Addr: k.Addr}] = true
	}
	for k := range b.targets {
		s.backends[backendKey{Addr: k.Addr}] = true
	}
	return s
}

// tickle sends an empty segment in the name of each client. A backend that has dropped the connection in silence responds with a
// reset, which closes the entries on all nodes. Otherwise it repeats its last ACK.
func (b *Balancer) tickle(connections []tracked) error {
	for _, c := range connections {
		b.mu.Lock()
		err := b.injectLocked(c.tickle(), retryMark)
		b.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// tickle returns the segment for a reverse entry: see is_tickle.
func (c tracked) tickle() heldPacket {
	const admitted, ack = 0x4d000000, 0x10 // ADMIT and TCP_ACK
	p := heldPacket{Flow: c.opposite(c.key), Origin: admitted | c.Ifindex}
	copy(p.TCP[0:], p.Flow.Sport[:])
	copy(p.TCP[2:], p.Flow.Dport[:])
	copy(p.TCP[12:], []byte{5 << 4, ack, 0xff, 0xff})
	return p
}
