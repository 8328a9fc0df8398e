package handover

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/conntrack"
	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/nft"
)

// This file has the part of the old holder.

const (
	// pullTime is how long the new holder waits for the first connections to move. The others are relayed until they do.
	pullTime = 2 * time.Second
	// maxOffer is how long a node offers its connections without Release, and maxDrain how long it drains afterwards.
	maxOffer, maxDrain = floating.MaxHookTimeout + time.Minute, time.Hour
	// linkSettle and hookSettle are how long no new connection must arrive before the switch counts as complete.
	linkSettle, hookSettle = 2 * time.Second, 10 * time.Second
	// Rounds are quickPause apart until then, and slowPause afterwards. On a node with many connections, the pause is ten times a survey.
	quickPause, slowPause, maxPause = 200 * time.Millisecond, time.Second, leaseTime / 4
)

// drain is the handover of an address to another node. Carrier.mu guards it.
type drain struct {
	// To is the holder, or the node that is about to become it.
	To string
	// Via is this node's address on the link, or zero if packets take the tunnel.
	Via netip.Addr `json:",omitzero"`
	// Released is zero while this node still answers.
	Released time.Time `json:",omitzero"`

	// aborted makes the next round the last one.
	aborted bool
	// steps says how far the connections have moved.
	steps map[ipvs.Translation]step
	// busy has the tasks' nodes for which a transfer runs.
	busy map[string]bool
	// wake is nil until the drainer runs. offered gets a value when its first transfers have ended.
	wake, offered chan struct{}
}

// handlePull offers the connections of an address to the candidate that is about to take it.
func (c *Carrier) handlePull(ctx context.Context, caller string, m message) (message, error) {
	at := c.cfg.Locate(m.Addr)
	if at.Holder != c.cfg.Self || !slices.Contains(at.Candidates, caller) {
		return message{}, errRefused
	}
	d := &drain{To: caller, Via: onLink(m.Addr, at), offered: make(chan struct{}, 1)}
	out := message{Former: map[string]netip.Addr{c.cfg.Self: d.Via}}
	c.change(m.Addr, func(m *move) {
		m.endDrain()
		m.Drain = d
		for node, r := range m.Relays {
			if len(out.Former) < maxRelays {
				out.Former[node] = r.Via
			}
		}
	})
	err := c.apply()
	select {
	case <-d.offered:
	case <-ctx.Done():
	case <-time.After(pullTime):
	}
	return out, err
}

// drainer runs the rounds of a drain.
type drainer struct {
	*Carrier
	addr  netip.Addr
	drain *drain
	// successor is the node to which the address was released.
	successor string
	// seen has the callers of the last round.
	seen map[nft.Caller]bool
	// arrived is when a round last found a new caller, and heard when the holder last responded.
	began, arrived, heard time.Time
	// refusals counts the rounds in a row in which the holder had no relay, as after a failover.
	refusals int

	transfers sync.WaitGroup
	// moved counts open connections, and failure is the last error of a transfer. Carrier.mu guards both.
	moved   int
	failure error
}

func newDrainer(c *Carrier, a netip.Addr, d *drain) *drainer {
	now := time.Now()
	return &drainer{Carrier: c, addr: a, drain: d, began: now, arrived: now, heard: now}
}

func (d *drainer) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer d.transfers.Wait()
	defer cancel()
	for ctx.Err() == nil {
		at := d.cfg.Locate(d.addr)
		now, current := d.state(at)
		if !current {
			return
		}
		pause, done := d.round(ctx, now, at)
		if done {
			return
		}
		d.wait(ctx, now.wake, at.Holder, pause)
	}
}

// wait pauses between two rounds, unless the address gets another holder.
func (d *drainer) wait(ctx context.Context, wake chan struct{}, holder string, pause time.Duration) {
	for ; pause > 0 && d.cfg.Locate(d.addr).Holder == holder; pause -= quickPause {
		select {
		case <-ctx.Done():
			return
		case <-wake:
			return
		case <-time.After(quickPause):
		}
	}
}

// state returns a copy of the drain, which follows the address to its next holders. It reports false if the drain has been ended.
func (d *drainer) state(at Place) (now drain, current bool) {
	d.withState(d.addr, func(m *move) {
		if current = m.Drain == d.drain; current && m.draining() && at.Holder != d.cfg.Self {
			d.drain.To = cmp.Or(at.Holder, d.drain.To)
		}
		now = *d.drain
	})
	return now, current
}

// round starts the transfer of what can move, and has the holder relay the rest.
func (d *drainer) round(ctx context.Context, now drain, at Place) (pause time.Duration, done bool) {
	settle, released, start := linkSettle, !now.Released.IsZero(), time.Now()
	if at.Hook {
		settle = hookSettle
	}
	s, surveyErr := d.inventory()
	pause = min(10*time.Since(start), maxPause)
	if surveyErr != nil || d.noteCallers(s) || !released {
		d.arrived = time.Now()
	}
	if released {
		d.successor = cmp.Or(d.successor, now.To)
		surveyErr = errors.Join(surveyErr, d.cfg.Balancer.Forget(d.obsolete(&s, now.To != d.successor)))
	}
	callers, needed := d.remaining(s)
	settled := time.Since(d.arrived) > settle && time.Since(now.Released) > settle
	stay := message{Addr: d.addr, Via: now.Via, All: !settled || len(callers) > maxBatch, Callers: callers[:min(len(callers), maxBatch)]}
	ended := d.transfer(ctx, s, now.To, released)
	err := d.stay(ctx, now.To, at.Holder, stay)
	d.transfers.Go(func() {
		ended.Wait()
		tick.Wake(now.offered)
	})
	lost := time.Since(d.heard) > leaseTime || d.refusals >= deadAfter || now.aborted
	switch {
	case ctx.Err() != nil:
		return 0, true
	case !released && (lost || errors.Is(err, errRefused) || time.Since(d.began) > maxOffer):
		return 0, d.withdraw()
	case released && (lost || settled && needed == 0 || time.Since(now.Released) > maxDrain):
		d.finish(ctx, s, now.To, errors.Join(surveyErr, err))
		return 0, true
	case d.refusals > 0:
		return quickPause, false
	case settled:
		return max(pause, slowPause), false
	}
	return max(pause, quickPause), false
}

// stay renews the relay on a node. It gives up when the address leaves holder, which may have died.
func (d *drainer) stay(ctx context.Context, node, holder string, m message) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if node == holder {
		d.transfers.Go(func() { d.wait(ctx, nil, holder, callTime); cancel() })
	}
	_, err := d.call(ctx, node, pathStay, m)
	if err == nil {
		d.heard, d.refusals = time.Now(), 0
	} else if errors.Is(err, errRefused) {
		d.refusals++
	}
	return err
}

// withdraw ends an offer, unless the address has been released meanwhile.
func (d *drainer) withdraw() (done bool) {
	d.change(d.addr, func(m *move) {
		if done = m.Drain == d.drain && !m.draining(); done {
			m.Drain = nil
		}
	})
	return done
}

// finish ends the drain and its relay.
func (d *drainer) finish(ctx context.Context, s inventory, holder string, why error) {
	lost, left := d.remaining(s)
	if left == 0 || !d.Draining(d.addr) { // this node may have taken the address back
		lost = nil
	}
	_ = d.leave(ctx, holder, lost) // or else the relay expires
	forget, moved := false, 0
	d.change(d.addr, func(m *move) {
		if m.Drain == d.drain {
			m.Drain, m.Quiet, forget = nil, time.Now().Add(quietTime), len(m.Relays) == 0 // otherwise the address is coming back
		}
		moved, why = d.moved, errors.Join(why, d.failure)
	})
	if forget {
		// The overlay replaces the entries of this node's tasks, which still need one.
		s.outgoing = slices.DeleteFunc(s.outgoing, func(x ipvs.Connection) bool { return s.tasks[x.Client.Addr()] == d.cfg.Self })
		why = errors.Join(why, d.cfg.Balancer.Forget(s.balanced), conntrack.Forget(s.outgoing))
	}
	if left > 0 {
		d.cfg.Logger.Warn("drain of a floating address ended with open connections", "address", d.addr, "moved", moved, "lost", left, "error", why)
		return
	}
	d.cfg.Logger.Info("floating address drained", "address", d.addr, "moved", moved)
}
