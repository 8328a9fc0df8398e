package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/internal/tick"
)

// Raft's own transfer of leadership is not used. After one has timed out, the next can stay in progress for good, and the manager then
// refuses all writes whenever it leads (hashicorp/raft#696). It may also choose a manager that is down.

// transferTimeout limits each of the two waits of a transfer: until a voter has the whole log, and until it has begun the election.
const transferTimeout = electionTimeout

// TransferLeadership transfers leadership to a voter that has the whole log.
func (n *Node) TransferLeadership(ctx context.Context) error {
	return n.onLeader(ctx, pathTransfer, nil, nil, func(context.Context) error { return n.transfer() })
}

func (n *Node) transfer() error {
	if err := n.transferNow(); err != nil {
		return permanentError("leadership transfer failed: %v", err)
	}
	return nil
}

// transferBeforeStop transfers leadership if there are other voters.
func (n *Node) transferBeforeStop() {
	if !n.IsLeader() || n.alone() {
		return
	}
	if err := n.transferNow(); err != nil {
		n.cfg.Logger.Info("leadership transfer before shutdown failed", "error", err)
	}
}

// transferNow makes a successor begin an election (Ongaro, "Consensus: Bridging Theory and Practice", 3.10). Proposals wait meanwhile.
func (n *Node) transferNow() error {
	n.transferring.Lock()
	defer n.transferring.Unlock()
	if !n.IsLeader() {
		return raft.ErrNotLeader
	}
	term := n.raft.CurrentTerm()
	n.announceCommits() // a voter that has this entry is up
	var next Member
	found := func() bool {
		next = n.successor(term)
		return next.ID != ""
	}
	if !poll(transferTimeout, found) {
		return errors.New("no other manager has the whole log")
	}
	n.spawn(func() { // its result says nothing of the election
		request := raft.TimeoutNowRequest{RPCHeader: n.header()}
		_ = n.transport.TimeoutNow(raft.ServerID(next.ID), raft.ServerAddress(next.Addr), &request, &raft.TimeoutNowResponse{})
	})
	if !poll(transferTimeout, func() bool { return !n.IsLeader() }) {
		return errors.New("the successor has not taken over in time")
	}
	return nil
}

// successor returns the fastest of the other voters that have the whole log, or zero if there is none.
func (n *Node) successor(term uint64) (best Member) {
	var fastest time.Duration
	for _, m := range n.voters(n.cfg.NodeID) {
		if f := n.followers.in(term, m.ID); f.match == n.raft.LastIndex() && (best.ID == "" || f.took < fastest) {
			best, fastest = m, f.took
		}
	}
	return best
}

// poll reports whether a condition has become true in time.
func poll(timeout time.Duration, cond func() bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for !cond() {
		if !tick.Sleep(ctx, time.Millisecond) {
			return false
		}
	}
	return true
}

// avoidSlowDisk transfers leadership if writes have been slow for stallTime, and a quorum of other managers is much faster. Every change
// waits for the leader's disk, but only for the fastest followers.
func (n *Node) avoidSlowDisk() {
	const faster = 4
	last, slowFor := n.disk.status.pace()
	if slowFor < stallTime || !n.IsLeader() {
		return
	}
	fast, quorum := n.countVoters(n.raft.CurrentTerm(), func(f follower) bool { return f.took != 0 && faster*f.took < last })
	if fast < quorum {
		return
	}
	n.cfg.Logger.Warn("disk is slow, transferring leadership", "file", n.disk.path, "write", last)
	if err := n.transferNow(); err != nil {
		n.cfg.Logger.Info("leadership transfer failed", "error", err)
	}
}
