package consensus

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/stats/histogram"
)

// Stats describes the state of this raft member.
type Stats struct {
	// Leading is set if this node is the leader. Leader is the node ID of the leader, or empty if
	// it is unknown.
	Leading bool
	Leader  string
	Term    uint64
	// LastIndex is the last entry written on this node, CommitIndex the last one committed by a
	// quorum, and AppliedIndex the last one applied to this node's store.
	LastIndex, CommitIndex, AppliedIndex uint64
	// Members is the number of managers.
	Members int
	// LastContact is when this node last heard from a leader, or zero if it has not since Open.
	LastContact time.Time
	// Commits measures the time that entries took from this node, as the leader, until they were stored by a quorum and applied here.
	Commits histogram.Snapshot
}

// newCommitTimes returns the histogram for Stats.Commits. On an idle machine, a commit takes as long as two writes to disk.
func newCommitTimes() *histogram.Histogram {
	return histogram.New(time.Millisecond, 2500*time.Microsecond, 5*time.Millisecond, 10*time.Millisecond, 25*time.Millisecond,
		50*time.Millisecond, 100*time.Millisecond, 250*time.Millisecond, 500*time.Millisecond, time.Second, 2500*time.Millisecond, 10*time.Second)
}

// Stats returns the current state. The values are read one after the other.
func (n *Node) Stats() Stats {
	leader, _ := n.Leader()
	return Stats{
		Leading: n.IsLeader(), Leader: leader, Term: n.raft.CurrentTerm(),
		LastIndex: n.raft.LastIndex(), CommitIndex: n.raft.CommitIndex(), AppliedIndex: n.raft.AppliedIndex(),
		Members: len(n.Members()), LastContact: n.LastContact(), Commits: n.commitTimes.Snapshot(),
	}
}

// LastContact returns when this node last heard from a leader, or zero if it has not since Open.
func (n *Node) LastContact() time.Time { return n.raft.LastContact() }

// LastEntry returns the index of the newest log entry on disk and the time when a leader created
// it. The entry may not have been applied yet. The time is zero if the entry is no longer in the
// log.
func (n *Node) LastEntry() (index uint64, made time.Time) {
	index = n.raft.LastIndex()
	var l raft.Log
	if n.disk.logs.GetLog(index, &l) == nil {
		made = l.AppendedAt
	}
	return index, made
}
