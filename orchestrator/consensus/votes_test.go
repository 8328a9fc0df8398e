package consensus

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/test/support/eventually"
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

// One manager is down while the members change. It returns to a bare majority, in which only new managers have the whole log.
func TestElectionAfterMissedChanges(t *testing.T) {
	// A step is a manager's number after + (it becomes a voter), ? (a learner) or - (it is removed). Manager 2 misses those in missed.
	for name, tc := range map[string]struct{ seen, missed, survivors string }{
		"promotion":         {"+2 ?3", "+3", "3"},
		"own promotion":     {"?2 +3", "+2", "3"},
		"both promotions":   {"?2 ?3", "+3 +2", "3"},
		"replacement":       {"+2 +3", "+4 -3", "4"},
		"growth":            {"+2 +3", "+4 +5", "4 5"},
		"all others differ": {"+2 +3", "+4 +5 -3 -1", "5"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.change(tc.seen)
				late := c.peers[1]
				eventually.True(t, "it is up to date", func() bool { return late.raft.LastIndex() == c.peers[0].raft.LastIndex() })
				late.down()
				c.change(tc.missed)
				_, err := c.peers[len(c.peers)-1].Propose(ctx(t), createConfig("missed"))
				noError(t, err)
				for i, p := range c.peers {
					if !strings.Contains(tc.survivors, strconv.Itoa(i+1)) {
						p.down()
					}
				}
				eventually.True(t, "no leader", func() bool { return !slices.ContainsFunc(c.peers, (*peer).IsLeader) })

				c.start(late)
				eventually.True(t, "it has the write that it missed", func() bool { return has(late.store, "missed") })
				_, err = late.Propose(ctx(t), createConfig("back"))
				noError(t, err)
			})
		})
	}
}

// change lets the first manager carry out steps, and starts managers that are new.
func (c *cluster) change(steps string) {
	c.t.Helper()
	lead := c.leader(c.peers[0])
	for step := range strings.FieldsSeq(steps) {
		i := int(step[1] - '1')
		if i == len(c.peers) {
			c.peers = append(c.peers, c.prepare("node"+step[1:], c.t.TempDir()))
			c.start(c.peers[i])
		}
		switch p := c.peers[i]; step[0] {
		case '+':
			noError(c.t, lead.addServer(lead.raft.AddVoter, p.id, p.addr))
		case '?':
			noError(c.t, lead.addServer(lead.raft.AddNonvoter, p.id, p.addr))
		case '-':
			noError(c.t, lead.removeServer(p.id))
		}
	}
}

// A manager that has missed its own removal keeps asking for votes, and one would be enough for it.
func TestRemovedManagerGetsNoVote(t *testing.T) {
	synctest.Test(t, testRemovedManagerGetsNoVote)
}

func testRemovedManagerGetsNoVote(t *testing.T) {
	c := newCluster(t, 3)
	lead, follower, removed := c.peers[0], c.peers[1], c.peers[2]
	removed.down()
	c.change("-3")
	term := follower.raft.CurrentTerm()
	lead.down()
	c.start(removed)
	time.Sleep(20 * electionTimeout)
	if now := follower.raft.CurrentTerm(); removed.raft.State() != raft.Candidate || now != term {
		t.Errorf("the removed manager is a %v, and the term went from %d to %d", removed.raft.State(), term, now)
	}
}

// All candidates reach raft under one ID, so it must tell them apart by their addresses.
func TestOneVoteInATerm(t *testing.T) {
	synctest.Test(t, testOneVoteInATerm)
}

func testOneVoteInATerm(t *testing.T) {
	c := newCluster(t, 3)
	voter, term := c.peers[0], c.peers[0].raft.CurrentTerm()+1
	for i, p := range c.others(voter) {
		request := raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(p.id), Addr: []byte(p.addr)},
			Term:      term, LastLogTerm: term, LeadershipTransfer: true,
		}
		var vote raft.RequestVoteResponse
		noError(t, p.transport.RequestVote(raft.ServerID(voter.id), raft.ServerAddress(voter.addr), &request, &vote))
		if vote.Granted != (i == 0) || vote.Term != term {
			t.Errorf("candidate %d of term %d: granted %v in term %d", i+1, term, vote.Granted, vote.Term)
		}
	}
}
