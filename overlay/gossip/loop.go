package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Run runs failure detection until ctx ends. It does not announce a leave when it stops, since the node's containers keep serving
// without the daemon.
func (g *Gossip) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	var checks errgroup.Group
	checks.SetLimit(maxChecks)
	group.Go(func() error { return g.loop(ctx, &checks) })
	group.Go(func() error { return g.join(ctx) })
	group.Go(func() error { return g.spread(ctx) })
	group.Go(func() error { return g.watch(ctx) })
	group.Go(func() error { return g.post(ctx) })
	err := errors.Join(group.Wait(), checks.Wait())
	if list := g.memberlist(); list != nil {
		if serr := list.Shutdown(); serr != nil {
			err = errors.Join(err, fmt.Errorf("close gossip: %w", serr))
		}
	}
	return err
}

// view is the loop's knowledge of the other nodes, by node ID.
type view struct {
	ring *memberlist.Keyring
	// joinedBy is when this node should have heard of all living nodes.
	joinedBy time.Time
	// reached are the nodes whose port has accepted a connection from this node. For other nodes a timeout means nothing, since a
	// firewall or NAT may block the port.
	reached map[string]bool
	// addrs are the addresses for which reached holds.
	addrs map[string]netip.AddrPort
	// suspects are the nodes that need checking; see suspect.
	suspects map[string]suspect
	leavers  map[string]leaver
	down     map[string]bool
}

func (g *Gossip) loop(ctx context.Context, checks *errgroup.Group) error {
	s := &view{reached: map[string]bool{}, suspects: map[string]suspect{}, leavers: map[string]leaver{}, down: map[string]bool{}}
	timer := time.NewTimer(0)
	defer timer.Stop()
	var notBefore time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.wake:
		case <-timer.C:
		case a := <-g.results:
			s.record(a, time.Now())
			if a.silent { // nodes that have died together should not wait for changePause
				notBefore = time.Now().Add(max(updatePause, time.Until(notBefore)))
			}
		}
		select { // before an update and not after it, so that an idle node wakes up only once
		case <-ctx.Done():
			return nil
		case <-time.After(time.Until(notBefore)):
		}
		for len(g.results) > 0 {
			s.record(<-g.results, time.Now())
		}
		next, changed := g.update(ctx, s, checks)
		timer.Reset(next)
		pause := updatePause
		if changed {
			pause = changePause
		}
		notBefore = time.Now().Add(pause)
	}
}

// update processes what changed. It returns when to run again even if nothing changes, and whether Down
// changed.
func (g *Gossip) update(ctx context.Context, s *view, checks *errgroup.Group) (next time.Duration, changed bool) {
	keys, members := g.settings()
	list := g.memberlist()
	if len(keys) == 0 {
		return reopenPause, false
	}
	if list == nil {
		if list = g.start(s, keys); list == nil {
			return reopenPause, false
		}
	}
	if err := setKeys(s.ring, keys); err != nil {
		g.log.Error("gossip key update failed", "error", err)
	}
	here := alive(list)
	s.observe(g.cfg.NodeID, members, here, leaving(list))
	s.checkUnanswered(g.takeUnanswered())
	maps.DeleteFunc(here, func(id string, _ bool) bool { return id != g.cfg.NodeID && !s.reached[id] })
	g.mu.Lock()
	g.alive, g.watched = here, watched(g.cfg.NodeID, members, here, s.answering())
	g.mu.Unlock()
	changed = g.decide(s)
	return g.startChecks(ctx, s, members, checks), changed
}

// startChecks starts the checks that are due, and returns when the next one is.
func (g *Gossip) startChecks(ctx context.Context, s *view, members []Member, checks *errgroup.Group) time.Duration {
	next, now := tick.Next(reopenPause), time.Now()
	if wait := s.joinedBy.Sub(now); wait > 0 {
		next = min(next, wait)
	}
	for _, m := range members {
		if l := s.leavers[m.ID]; l.announced && !l.checking {
			if wait := l.due.Sub(now); wait > 0 {
				next = min(next, wait)
			} else {
				l.checking = g.begin(checks, func() { g.checkPort(ctx, m) })
				s.leavers[m.ID] = l
			}
		}
		d, ok := s.suspects[m.ID]
		if !ok || d.checking || s.leavers[m.ID].left() || m.GivenUp && !m.Serves && d.silent && !d.alive {
			continue
		}
		if wait := d.due.Sub(now); wait > 0 {
			next = min(next, wait)
			continue
		}
		sign := g.cfg.Reach
		if !s.reached[m.ID] {
			sign = dialer(g.cfg.Addr.Addr()).accepts
		}
		d.checking = g.begin(checks, func() { g.check(ctx, m, sign, d.unanswered) })
		s.suspects[m.ID] = d // if maxChecks are running, their results wake the loop
	}
	if g.checks.Tokens() < 1 {
		next = min(next, recheckResponsive)
	}
	return next
}

// begin starts a check, unless there are too many. Only started checks count.
func (g *Gossip) begin(checks *errgroup.Group, check func()) bool {
	return g.checks.Tokens() >= 1 && checks.TryGo(func() error {
		check()
		return nil
	}) && g.checks.Allow()
}

// record processes the result of a check.
func (s *view) record(r result, now time.Time) {
	if l, listed := s.leavers[r.id]; r.port != notChecked {
		if listed {
			s.leavers[r.id] = l.record(r.port, s.reached[r.id], now)
		}
		return
	}
	d, ok := s.suspects[r.id]
	if !ok {
		return
	}
	d.checking, d.unanswered = false, false
	lost := d.silent && d.alive && now.Sub(d.since) > blockedAfter
	switch {
	case !r.silent:
		s.reached[r.id] = true
		d.silent, d.failed, d.due = false, 0, now.Add(recheckResponsive)
	case s.reached[r.id] && !r.udpReplied && !lost:
		if !d.silent {
			d.silent, d.since = true, now
		}
		d.due = now.Add(recheckSilent)
		if d.alive { // the outage may have been brief
			d.due = now.Add(recheckResponsive)
		}
	default: // the port is blocked, or the machine was too busy to respond; its failure cannot be detected until it has responded
		d.silent, d.due = false, now.Add(min(recheckClosed, recheckResponsive<<d.failed))
		d.failed = min(d.failed+1, 8)
		if lost || d.failed >= blockedChecks {
			delete(s.reached, r.id)
		}
	}
	s.suspects[r.id] = d
}

// observe updates the view from memberlist. alive are the live members, and leaving are those of them that announce a leave.
func (s *view) observe(self string, members []Member, alive, leaving map[string]bool) {
	listed, before := map[string]bool{}, s.addrs
	s.addrs = make(map[string]netip.AddrPort, len(members))
	for _, m := range members {
		listed[m.ID], s.addrs[m.ID] = true, m.Addr
		if wellknown.IsInside(before[m.ID].Addr()) != wellknown.IsInside(m.Addr.Addr()) { // the new way may not work yet
			delete(s.reached, m.ID)
			delete(s.suspects, m.ID)
		}
		if m.ID == self {
			continue
		}
		if alive[m.ID] {
			s.leavers[m.ID] = s.leavers[m.ID].observe(leaving[m.ID])
		}
		d := s.suspects[m.ID]
		switch {
		case alive[m.ID] && s.reached[m.ID] && !d.silent && !d.unanswered && d.failed == 0:
			delete(s.suspects, m.ID)
		case alive[m.ID] || s.reached[m.ID]:
			if alive[m.ID] && !d.alive {
				d.due = time.Time{} // it is back, or its port is blocked: check at once
			}
			d.alive = alive[m.ID]
			s.suspects[m.ID] = d
		}
	}
	maps.DeleteFunc(s.reached, func(id string, _ bool) bool { return !listed[id] })
	maps.DeleteFunc(s.leavers, func(id string, _ leaver) bool { return !listed[id] })
	maps.DeleteFunc(s.suspects, func(id string, _ suspect) bool { return !listed[id] })
}

// checkUnanswered schedules an immediate check of members that missed a probe. It ignores nodes that this node has never reached.
func (s *view) checkUnanswered(ids map[string]bool) {
	for id := range ids {
		if d := s.suspects[id]; s.reached[id] && !d.silent && !d.unanswered {
			d.unanswered, d.due = true, time.Time{}
			s.suspects[id] = d
		}
	}
}

// answering returns the nodes that are worth probing: those that have been reached, and are neither silent nor shut down.
func (s *view) answering() map[string]bool {
	out := map[string]bool{}
	for id := range s.reached {
		out[id] = !s.suspects[id].silent && !s.leavers[id].left()
	}
	return out
}

// decide determines which nodes are down, and reports whether that changed.
func (g *Gossip) decide(s *view) bool {
	_, members := g.settings()
	left := map[string]bool{}
	for id, l := range s.leavers {
		if l.left() {
			left[id] = true
		}
	}
	s.down = downNodes(g.cfg.NodeID, members, s.suspects, left, s.down)
	expected := maps.Clone(left)
	for _, m := range members {
		if m.Leaving {
			expected[m.ID] = true
		}
	}
	return g.publish(s.down, s.doubted(g.cfg.NodeID, members, time.Now()), expected)
}

// start opens the port and the member list. It returns nil if that fails, for example because the port is in
// use. Then this node considers no node down, and only managers detect failures.
func (g *Gossip) start(s *view, keys [][]byte) *roster {
	ring, err := memberlist.NewKeyring(keys, keys[0])
	if err != nil {
		g.log.Error("invalid gossip keys", "error", err)
		return nil
	}
	list, port, err := g.create(ring)
	g.mu.Lock()
	before := g.openErr
	g.list, g.port, g.openErr = list, port, err
	g.mu.Unlock()
	if err != nil {
		if before == nil {
			g.log.Error("gossip not started, only managers will detect dead nodes", "address", g.cfg.Addr, "error", err, "retry", reopenPause)
		}
		return nil
	}
	s.joinedBy = time.Now().Add(joinTime)
	if s.ring = ring; g.leaving.Load() {
		port.refuseStreams()
	}
	tick.Wake(g.joinNow)
	return list
}
