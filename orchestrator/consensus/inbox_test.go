package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/test/support/eventually"
)

// send sends a request as the leader of a term would.
func send(from, to *peer, term uint64, in raft.AppendEntriesRequest) (out raft.AppendEntriesResponse, err error) {
	in.RPCHeader, in.Term = from.header(), term
	return out, from.transport.AppendEntries(raft.ServerID(to.id), raft.ServerAddress(to.addr), &in, &out)
}

// Raft's own handler of heartbeats would change the state while the main loop appends (hashicorp/raft#695).
func TestHeartbeatOfANewTermWaitsForTheMainLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead, disks := c.withDisks()
		term := lead.raft.CurrentTerm()
		disks[lead].hung.Store(true)
		go lead.AsLeader().Propose(ctx(t), createConfig("in progress"))
		synctest.Wait()
		go send(c.others(lead)[0], lead, term+1, raft.AppendEntriesRequest{})
		time.Sleep(time.Second)
		if state := lead.raft.State(); state != raft.Leader {
			t.Errorf("it has become a %v during an append", state)
		}
		disks[lead].hung.Store(false)
		eventually.True(t, "it learns of the term", func() bool { return lead.raft.CurrentTerm() > term })
	})
}

func TestLeaderKeepsAFollowerThatWaitsForItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		lead, disks := c.withDisks()
		term := lead.raft.CurrentTerm()
		disks[c.others(lead)[0]].delay.Store(int64(3 * leaseTimeout))
		write(t, lead, "slow", 5)
		if now := lead.raft.CurrentTerm(); now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
	})
}

func TestRequestCommitsOnlyWhatItHasCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		old := c.leader(c.peers...)
		write(t, old, "before", 1)
		last, term, others := old.raft.LastIndex(), old.raft.CurrentTerm(), c.others(old)
		others[1].down()
		c.network.Part(old.id, others[0].id)
		old.AsLeader().Propose(ctx(t), createConfig("lost"))
		time.Sleep(time.Minute)
		noError(t, others[0].raft.Shutdown().Error()) // it closes the transport, so the request needs another one
		c.network.JoinAll()
		trans := raft.NewNetworkTransport(others[0].stream, 1, transportTimeout, nil)
		defer trans.Close()
		in := raft.AppendEntriesRequest{RPCHeader: others[0].header(), Term: term + 1, PrevLogEntry: last, PrevLogTerm: term}
		in.LeaderCommitIndex = last + 1
		var out raft.AppendEntriesResponse
		noError(t, trans.AppendEntries(raft.ServerID(old.id), raft.ServerAddress(old.addr), &in, &out))
		synctest.Wait()
		if !out.Success || has(old.store, "lost") {
			t.Errorf("success: %t, and the entry of the deposed leader is applied: %t", out.Success, has(old.store, "lost"))
		}
	})
}

func TestLearnerConfirmsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.leader(c.peers...)
		voters, learner := c.others(lead), c.prepare("learner", t.TempDir())
		c.start(learner)
		c.peers = append(c.peers, learner)
		noError(t, lead.addServer(lead.raft.AddNonvoter, learner.id, learner.addr))
		write(t, learner, "joined", 1)
		for _, p := range voters {
			c.network.Part(lead.id, p.id)
		}
		if lead.ConfirmLeader(ctx(t)) == nil {
			t.Error("a leader without any other voter is confirmed")
		}
	})
}

// failingSets fails to store one key.
type failingSets struct {
	valueStore
	key string
}

func (s failingSets) Set(key, value []byte) error {
	if string(key) == s.key {
		return errors.New("power cut")
	}
	return s.valueStore.Set(key, value)
}

// Raft grants a vote without comparing logs if it finds the term and the candidate stored.
func TestInterruptedVoteIsNoVoteForThePreviousCandidate(t *testing.T) {
	d, err := openDisk(Config{Dir: t.TempDir(), Logger: discard()}, newRaftLogger(discard()), nil)
	noError(t, err)
	defer d.Close()
	vote := func(s *stableStore, term uint64, candidate string) error {
		return errors.Join(s.SetUint64([]byte(keyVoteTerm), term), s.Set([]byte(keyCandidate), []byte(candidate)))
	}
	for _, key := range []string{keyVoteTerm, keyCandidate} {
		noError(t, vote(d.stable, 1, "previous"))
		if vote(&stableStore{values: failingSets{d.file, key}, disk: d}, 2, "next") == nil {
			t.Fatal("the vote was not interrupted")
		}
		if term, err := d.stable.GetUint64([]byte(keyVoteTerm)); term != 1 {
			t.Errorf("without %s, there is a vote in term %d (%v)", key, term, err)
		}
	}
}
