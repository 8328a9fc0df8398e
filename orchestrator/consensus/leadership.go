package consensus

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/meshd/meshd/certs"

	"github.com/containerd/errdefs"
	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

var errLeaderChanged = errors.New("the leader moved")

// LeaderChanges returns a channel that reports whether this node is the leader: first the current
// state, then each change. A slow reader gets only the latest value. The node counts as leader
// once its store contains everything that earlier leaders committed. stop ends the subscription.
// The channel is closed when the node closes.
func (n *Node) LeaderChanges() (changes <-chan bool, stop func()) { return n.subs.add() }

// A leader sends a heartbeat every 60 ms. After leaderLate without one it has probably failed, and after electionTime no election is
// likely to succeed, because there is no quorum.
const leaderLate, electionTime = 200 * time.Millisecond, 3 * time.Second

// Electing reports whether the leader has just fallen silent, or this node is taking over from it.
func (n *Node) Electing() bool {
	if n.IsLeader() {
		return n.readyTerm.Load() == 0
	}
	silence := time.Since(n.raft.LastContact())
	return silence > leaderLate && silence < electionTime
}

// watch follows this node's leadership and the state of its disk.
func (n *Node) watch() {
	defer n.endTerm()
	var retry <-chan time.Time
	for {
		select {
		case <-n.stop:
			return
		case <-n.notify:
			n.endTerm()
		case <-n.disk.status.changed:
			n.avoidSlowDisk()
		case <-retry:
		}
		retry = nil
		switch {
		case !n.IsLeader():
			n.endTerm()
		case n.readyTerm.Load() == 0 && !n.beginTerm():
			retry = time.After(retryDelays().Max)
		}
	}
}

// beginTerm waits until everything that earlier leaders committed has been applied here, and reports whether that has succeeded. After a
// failure this node may still be the leader.
func (n *Node) beginTerm() bool {
	n.peers.reset()
	term := n.raft.CurrentTerm()
	if err := n.await(context.Background(), func() error { return n.raft.Barrier(stallTime).Error() }); err != nil {
		n.cfg.Logger.Debug("cannot take over as leader", "error", err)
		return false
	}
	if len(n.notify) > 0 { // watch would end the term at once
		return false
	}
	n.cfg.Store.View(func(v *store.View) { n.sequencer.Store(newSequencer(term, v.Index())) })
	n.readyTerm.Store(term)
	n.cfg.Logger.Info("became leader", "term", term)
	n.subs.set(true)
	return true
}

func (n *Node) endTerm() {
	n.readyTerm.Store(0)
	if s := n.sequencer.Swap(nil); s != nil {
		close(s.ended)
	}
	n.subs.set(false)
}

// subscriptions sends the latest value to all subscribers.
type subscriptions struct {
	mu    sync.Mutex
	lead  bool
	ended bool
	chans map[chan bool]struct{}
}

func (s *subscriptions) add() (<-chan bool, func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := make(chan bool, 1)
	if s.ended {
		close(c)
		return c, func() {}
	}
	c <- s.lead
	if s.chans == nil {
		s.chans = map[chan bool]struct{}{}
	}
	s.chans[c] = struct{}{}
	return c, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.chans, c)
	}
}

func (s *subscriptions) set(lead bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead == lead {
		return
	}
	s.lead = lead
	for c := range s.chans {
		select {
		case <-c: // replace an unread value
		default:
		}
		c <- lead
	}
}

func (s *subscriptions) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	for c := range s.chans {
		close(c)
	}
	s.chans = nil
}

// isRelevant filters raft's observations.
func isRelevant(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation, raft.LeaderObservation, raft.PeerObservation, raft.RaftState:
		return true
	}
	return false
}

// observe tracks the peers that this leader cannot reach, and detects when raft shuts down by
// itself.
func (n *Node) observe() {
	for {
		select {
		case <-n.stop:
			return
		case o := <-n.observed:
			switch d := o.Data.(type) {
			case raft.FailedHeartbeatObservation:
				if time.Since(d.LastContact) > heartbeatTimeout {
					n.peers.set(string(d.PeerID), false)
				}
			case raft.ResumedHeartbeatObservation:
				n.peers.set(string(d.PeerID), true)
			case raft.LeaderObservation:
				n.leaderChanged.notify()
				if d.LeaderID != "" {
					n.setElectionTimeout(electionTimeout)
				}
			case raft.PeerObservation:
				n.peers.set(string(d.Peer.ID), true)
			case raft.RaftState:
				if d == raft.Shutdown {
					close(n.removed)
					return
				}
			}
		}
	}
}

// peerSet holds the peers that do not answer the leader's heartbeats.
type peerSet struct {
	mu          sync.Mutex
	unreachable map[string]struct{}
}

func (p *peerSet) set(id string, reachable bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if reachable {
		delete(p.unreachable, id)
		return
	}
	if p.unreachable == nil {
		p.unreachable = map[string]struct{}{}
	}
	p.unreachable[id] = struct{}{}
}

func (p *peerSet) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unreachable = nil
}

func (p *peerSet) reachable(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, silent := p.unreachable[id]
	return !silent
}

// broadcast wakes all waiting goroutines at each event.
type broadcast struct {
	mu sync.Mutex
	c  chan struct{} // closed at the next event
}

func (m *broadcast) wait() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.c == nil {
		m.c = make(chan struct{})
	}
	return m.c
}

func (m *broadcast) notify() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.c != nil {
		close(m.c)
		m.c = nil
	}
}

// otherLeader returns the address of the leader if it is another manager.
func (n *Node) otherLeader() (addr string, err error) {
	_, addr = n.Leader()
	if addr == "" || addr == n.cfg.Addr {
		return "", errNotLeader()
	}
	return addr, nil
}

// callLeader calls the leader, and cancels the call when another manager becomes leader. A
// deposed leader may not answer, and it would take seconds until pings detect that.
func (n *Node) callLeader(ctx context.Context, path string, in, out any) error {
	changed := n.leaderChanged.wait()
	addr, err := n.otherLeader()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan struct{})
	watched := n.spawn(func() {
		defer close(done)
		select {
		case <-changed:
			cancel(errLeaderChanged)
		case <-ctx.Done():
		}
	})
	if !watched {
		return errStopped()
	}
	err = n.cfg.Client.Call(ctx, addr, path, in, out)
	cancel(nil)
	<-done
	if err != nil && errors.Is(context.Cause(ctx), errLeaderChanged) {
		return rpc.Errorf(errdefs.ErrUnavailable, "the leader changed during the request")
	}
	// This manager or the leader has just been demoted. That says nothing about the rights of the user who waits for the result.
	if errdefs.IsPermissionDenied(err) && !errors.Is(err, certs.ErrBlocked) {
		return rpc.Errorf(rpc.ErrTryAnother, "%v", err)
	}
	return err
}
