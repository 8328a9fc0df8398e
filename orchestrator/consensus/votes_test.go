package consensus

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/test/eventually"
)

func TestVotesReachARestartedPeer(t *testing.T) {
	t.Parallel()
	c := newTCPCluster(t, 3)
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
	synctest.Test(t, testElectingEndsWithoutAQuorum)
}

func testElectingEndsWithoutAQuorum(t *testing.T) {
	c := newCluster(t, 2)
	lead := c.leader(c.peers...)
	follower := c.others(lead)[0]
	eventually.True(t, "no election with a leader", func() bool { return !lead.Electing() && !follower.Electing() })
	lead.down()
	eventually.True(t, "an election", follower.Electing)
	eventually.True(t, "the election is given up", func() bool { return !follower.Electing() })
}
