package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// pooledConns is the number of idle connections that raft keeps to each peer.
const pooledConns = 3

// voteRetrier repeats requests for votes that fail at once. Followers do not use their connections to each other between
// elections, so those to a peer that has restarted meanwhile are dead. Each of them would cost a whole round of the election.
// Peers give the same vote when they are asked again.
type voteRetrier struct{ *raft.NetworkTransport }

// RequestVote implements raft.Transport.
func (t voteRetrier) RequestVote(id raft.ServerID, to raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse) error {
	return retryDeadConns(func() error { return t.NetworkTransport.RequestVote(id, to, in, out) })
}

// RequestPreVote implements raft.WithPreVote.
func (t voteRetrier) RequestPreVote(id raft.ServerID, to raft.ServerAddress, in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse) error {
	return retryDeadConns(func() error { return t.NetworkTransport.RequestPreVote(id, to, in, out) })
}

// retryDeadConns sends a request until it has had a new connection, or the round of the election is over.
func retryDeadConns(send func() error) error {
	began := time.Now()
	err := send()
	for try := 0; err != nil && try < pooledConns && time.Since(began) < electionTimeout; try++ {
		err = send()
	}
	return err
}
