package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestVotesReachARestartedPeer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	followers := c.others(c.leader(c.peers...))
	asker, asked := followers[0], followers[1]
	id, addr := raft.ServerID(asked.id), raft.ServerAddress(asked.addr)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(asker.id), Addr: []byte(asker.addr)}
	transport := voteRetrier{asker.transport}
	for name, ask := range map[string]func() error{ // term 0, for which no peer grants a vote
		"vote": func() error {
			return transport.RequestVote(id, addr, &raft.RequestVoteRequest{RPCHeader: header}, &raft.RequestVoteResponse{})
		},
		"pre-vote": func() error {
			return transport.RequestPreVote(id, addr, &raft.RequestPreVoteRequest{RPCHeader: header}, &raft.RequestPreVoteResponse{})
		},
	} {
		noError(t, ask())
		asked.down()
		c.start(asked)
		if err := ask(); err != nil {
			t.Errorf("%s after a restart of the peer: %v", name, err)
		}
	}
}

// Without a quorum, callers must not keep waiting for an election.
func TestElectingEndsWithoutAQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	lead := c.leader(c.peers...)
	follower := c.others(lead)[0]
	eventually(t, time.Minute, "no election with a leader", func() bool { return !lead.Electing() && !follower.Electing() })
	lead.down()
	eventually(t, time.Minute, "an election", follower.Electing)
	eventually(t, time.Minute, "the election is given up", func() bool { return !follower.Electing() })
}
