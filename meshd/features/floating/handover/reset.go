package handover

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/conntrack"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// This file ends the connections that cannot go on, so that their clients do not wait.

// A former holder is dead when its kernel has missed deadAfter probes in a row, each of probeTime.
const probeTime, deadAfter = 300 * time.Millisecond, 4

// Abort ends the drain of an address soon, and resets the connections that still need it.
func (c *Carrier) Abort(a netip.Addr) {
	c.withState(a, func(m *move) {
		if m.draining() {
			m.Drain.aborted = true
			tick.Wake(m.Drain.wake)
		}
	})
}

// leave resets the connections that need this node, and ends their relay. A socket's own reset passes firewalls that drop a tickle.
func (d *drainer) leave(ctx context.Context, holder string, lost []nft.Caller) error {
	if len(lost) > 0 {
		_ = sockdiag.EachConnection(d.addr, func(c *sockdiag.Conn, s sockdiag.Socket) { _ = c.Destroy(s) }) // not all kernels can
		// The resets may need the tunnel.
		tick.Sleep(ctx, quickPause)
	}
	_, err := d.call(ctx, holder, pathLeave, message{Addr: d.addr, Callers: lost[:min(len(lost), maxBatch)]})
	return err
}

// abandon resets the connections of an address that this node has lost without a handover, as soon as another node holds it.
// That node refuses until it has seen its own election, and may be unreachable right after a partition. So this goes on for leaseTime.
func (c *Carrier) abandon(ctx context.Context, a netip.Addr, since time.Time) {
	var d *drainer
	var callers []nft.Caller
	for c.isLost(a, since) && tick.Sleep(ctx, quickPause) {
		holder := c.cfg.Locate(a).Holder
		if holder == c.cfg.Self {
			continue
		}
		if d == nil {
			d = newDrainer(c, a, &drain{})
			s, _ := d.inventory() // without it, clients get a reset at their next packet
			callers, _ = d.remaining(s)
		}
		if !c.isLost(a, since) || holder == "" || d.leave(ctx, holder, callers) == nil || time.Since(d.began) > leaseTime {
			break
		}
	}
	c.change(a, func(m *move) {
		if m.lost.Equal(since) {
			m.lost = time.Time{}
		}
	})
}

// isLost reports whether this node has not taken an address again since it lost it at the given time.
func (c *Carrier) isLost(a netip.Addr, since time.Time) (yes bool) {
	c.withState(a, func(m *move) { yes = m.lost.Equal(since) })
	return yes
}

// watch ends a relay when its node dies. A kernel that has never responded proves nothing, since a firewall may drop the probes.
func (c *Carrier) watch(ctx context.Context, a netip.Addr, node string, r *relay) {
	var renewed time.Time
	var callers []nft.Caller
	for missed, responded := 0, false; missed < deadAfter || !responded; {
		probe, cancel := context.WithTimeout(ctx, probeTime)
		if missed++; c.cfg.Reach(probe, node) {
			missed, responded = 0, true
		}
		<-probe.Done()
		cancel()
		current := false
		c.withState(a, func(m *move) {
			if current = m.Relays[node] == r; !r.renewed.Equal(renewed) {
				missed, renewed, callers = 0, r.renewed, r.Callers
			}
		})
		if !current || ctx.Err() != nil {
			return
		}
	}
	c.cfg.Logger.Warn("former holder of a floating address is unreachable, resetting its connections", "address", a, "node", node)
	_ = c.endRelay(a, node, callers) // run tries again
}

// endRelay removes the relay to a node, and has the clients of lost connections send a packet, which the kernel resets.
func (c *Carrier) endRelay(a netip.Addr, node string, lost []nft.Caller) error {
	c.change(a, func(m *move) { delete(m.Relays, node) })
	err := c.apply()
	for _, x := range lost {
		if ipvs.Protocol(x.Protocol) == ipvs.TCP && x.From.Addr().BitLen() == a.BitLen() {
			_ = sockdiag.Tickle(netip.AddrPortFrom(a, x.Port), x.From) // like a loss on the way
		}
	}
	return err
}

// handleLeave also serves a candidate that has no relay, because it has not handed the address over to this node.
func (c *Carrier) handleLeave(_ context.Context, caller string, m message) (message, error) {
	at := c.cfg.Locate(m.Addr)
	err := c.withRelay(m.Addr, caller, func(*move, *relay) {})
	if err == nil || at.Holder == c.cfg.Self && slices.Contains(at.Candidates, caller) {
		err = c.endRelay(m.Addr, caller, m.Callers)
	}
	return message{}, err
}

// loosen stops the kernel from checking the TCP windows of an address's connections. These may go on through another node for a while,
// and all their packets would be invalid when they return.
func (c *Carrier) loosen(a netip.Addr) {
	err := conntrack.With(func(t *conntrack.Table) error {
		entries, err := t.List(a)
		for _, e := range entries {
			if e.Strict && e.Phase != ipvs.Closed {
				err = cmp.Or(err, t.Update(e))
			}
		}
		return err
	})
	if err != nil {
		c.cfg.Logger.Warn("cannot update the connections of a floating address", "address", a, "error", err)
	}
}
