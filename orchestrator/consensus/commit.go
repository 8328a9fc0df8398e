package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/internal/tick"
)

// learnCommit tells raft that the leader of a term has committed an entry. That leader would say so only after commitTimeout.
//
// It passes on the same empty request that the leader would send. Raft accepts it only if the entry here is of that term, which makes it
// the leader's. A term of zero does nothing.
func (n *Node) learnCommit(ctx context.Context, term, index uint64) {
	for end := time.Now().Add(commitTimeout); n.raft.LastIndex() < index; { // another follower has completed the quorum
		if time.Now().After(end) || !tick.Sleep(ctx, time.Millisecond/2) {
			return
		}
	}
	var entry raft.Log
	if n.raft.CommitIndex() >= index || term != n.raft.CurrentTerm() || n.disk.logs.GetLog(index, &entry) != nil || entry.Term != term {
		return
	}
	addr, id := n.raft.LeaderWithID() // if it is of a later term, raft refuses the request
	if id == "" || string(id) == n.cfg.NodeID {
		return
	}
	request := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: n.conf.ProtocolVersion, ID: []byte(id), Addr: []byte(addr)},
		Term:      term, PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index,
	}
	select {
	case n.toRaft <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-ctx.Done():
	case <-n.stop:
	}
}
