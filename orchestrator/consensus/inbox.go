package consensus

import (
	"io"

	"github.com/hashicorp/raft"
)

// inbox gives raft the requests that Node.receive passes on.
type inbox struct {
	outbox
	requests chan raft.RPC
	// heartbeats has one that was answered already.
	heartbeats chan raft.RPC
}

// Consumer implements raft.Transport.
func (t inbox) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler implements raft.Transport. It ignores raft's handler, which changes the term while the main loop uses it. A deposed
// leader could then append entries in its successor's term, and replicas would diverge (hashicorp/raft#695).
func (inbox) SetHeartbeatHandler(func(raft.RPC)) {}

// receiveHeartbeat answers the current leader at once, because it steps down if its followers wait for their disks. All that a heartbeat
// changes is left to raft's main loop.
func (n *Node) receiveHeartbeat(to inbox, request raft.RPC) {
	beat, is := request.Command.(*raft.AppendEntriesRequest)
	if !is || beat.Term != n.raft.CurrentTerm() || n.raft.State() != raft.Follower || n.disk.status.isStalled() {
		n.deliver(to, request)
		return
	}
	request.Respond(&raft.AppendEntriesResponse{RPCHeader: n.header(), Term: beat.Term, LastLog: n.raft.LastIndex(), Success: true}, nil)
	select {
	case to.heartbeats <- heartbeatOf(beat.RPCHeader, beat.Term):
	default:
	}
}

// heartbeatOf returns a heartbeat of a leader that nobody waits for.
func heartbeatOf(leader raft.RPCHeader, term uint64) raft.RPC {
	return raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: leader, Term: term}, RespChan: make(chan raft.RPCResponse, 1)}
}

func (n *Node) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: n.conf.ProtocolVersion, ID: []byte(n.cfg.NodeID), Addr: []byte(n.cfg.Addr)}
}

// receive passes the requests of peers on to raft.
func (n *Node) receive(to inbox) {
	for {
		var request raft.RPC
		select {
		case request = <-n.transport.Consumer():
		case request = <-to.heartbeats:
		case <-n.stop:
			return
		}
		switch c := request.Command.(type) {
		case *raft.RequestPreVoteRequest:
			n.admitCandidate(&c.RPCHeader)
		case *raft.RequestVoteRequest:
			n.admitCandidate(&c.RPCHeader)
		case *raft.AppendEntriesRequest:
			limitCommit(c)
			n.skipCompacted(c)
		case *raft.InstallSnapshotRequest:
			// A candidate would note the leader but not follow it. It would then never notice its end, and vote for no other.
			n.deliver(to, heartbeatOf(c.RPCHeader, c.Term))
			if n.hasSnapshot(c) {
				_, err := io.Copy(io.Discard, request.Reader)
				request.Respond(&raft.InstallSnapshotResponse{RPCHeader: n.header(), Term: c.Term, Success: true}, err)
				continue
			}
		}
		n.deliver(to, request)
	}
}

// deliver waits until raft takes a request. It refuses the request while the disk hangs, since each one keeps a connection open.
func (n *Node) deliver(to inbox, request raft.RPC) {
	select {
	case to.requests <- request:
	case <-n.disk.status.stall():
		request.Respond(nil, ErrStalled)
	case <-n.stop:
	}
}

// admitCandidate gives a request the ID of a known voter. Raft only checks the ID, and records its vote by the candidate's address.
//
// hashicorp/raft votes only for the voters that it knows. A manager that has missed a promotion would refuse the new voter, and could
// not win with its own, shorter log: a majority would be up without a leader. So it must vote for any candidate with a current log
// (Ongaro, "Consensus: Bridging Theory and Practice", 4.1). A removed manager still loses, since its log lacks the removal, and
// rpc.Authorizer decides who may ask at all.
func (n *Node) admitCandidate(h *raft.RPCHeader) {
	if known := n.voters(""); len(known) > 0 {
		h.ID = []byte(known[0].ID)
	}
}

// limitCommit lets a request commit only the entries that it has compared. Raft would commit up to the end of the follower's log, which
// may be left from a deposed leader.
func limitCommit(c *raft.AppendEntriesRequest) {
	c.LeaderCommitIndex = min(c.LeaderCommitIndex, c.PrevLogEntry+uint64(len(c.Entries)))
}

// skipCompacted removes the part of a request that only a snapshot has here. Committed entries are the same as the leader's. Raft would
// look for them in its log, refuse the request, and get the same snapshot again and again (hashicorp/raft#697).
func (n *Node) skipCompacted(c *raft.AppendEntriesRequest) {
	applied := n.raft.AppliedIndex()
	if c.PrevLogEntry > applied || c.PrevLogEntry == 0 && len(c.Entries) == 0 {
		return
	}
	if first, err := n.disk.logs.FirstIndex(); err != nil || first != 0 && first <= c.PrevLogEntry {
		return
	}
	c.Entries = c.Entries[min(applied-c.PrevLogEntry, uint64(len(c.Entries))):]
	c.PrevLogEntry, c.PrevLogTerm = 0, 0
}

// hasSnapshot reports whether this manager has applied all that a snapshot contains. The leader sends it again if a slow disk has
// delayed the answer, and would do so for ever if it was installed each time.
func (n *Node) hasSnapshot(c *raft.InstallSnapshotRequest) bool {
	return c.Term == n.raft.CurrentTerm() && c.LastLogIndex <= n.raft.AppliedIndex()
}
