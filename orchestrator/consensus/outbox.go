package consensus

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

var errSidelined = errors.New("this manager cannot write to its disk")

// outbox sees the requests that raft sends to its peers.
type outbox struct {
	redirector
	node *Node
}

// AppendEntries implements raft.Transport. A leader whose disk hangs sends nothing, so that the others elect a new one. Raft cannot step
// down by itself then: its main loop waits for the disk, and heartbeats come from other goroutines.
func (t outbox) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse,
) error {
	if t.node.sidelined() {
		return errSidelined
	}
	round, began := t.node.followers.currentRound(), time.Now()
	err := t.redirector.AppendEntries(id, to, in, out)
	if err == nil && out.Success {
		t.node.followers.record(string(id), in, round, time.Since(began))
	}
	return err
}

// maxElectionTimeout limits how far slow disks extend a round of the election. The next round begins after up to twice this time.
const maxElectionTimeout = 4 * time.Second

// RequestVote implements raft.Transport. It gives the next round of the election twice the time that this one has needed. Both the
// candidate and the voter write three times, so with a fixed timeout, disks that take 200 ms would never elect a leader.
func (t outbox) RequestVote(id raft.ServerID, to raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse) error {
	const writes = 3
	began := time.Now()
	err := t.redirector.RequestVote(id, to, in, out)
	if err == nil && out.Granted && !t.node.hasLeader() {
		last, _ := t.node.disk.status.pace()
		t.node.setElectionTimeout(2 * (time.Since(began) + writes*last))
	}
	return err
}

func (n *Node) setElectionTimeout(d time.Duration) {
	n.reconfigure(func(c *raft.ReloadableConfig) { c.ElectionTimeout = min(max(d, electionTimeout), maxElectionTimeout) })
}

// followers records what the followers have acknowledged to this node as the leader. Raft does not tell.
type followers struct {
	// accepted has an event for each request that a follower has accepted.
	accepted broadcast

	mu sync.Mutex
	// round counts the calls of nextRound.
	round uint64
	byID  map[string]follower
}

type follower struct {
	term uint64
	// round is the newest one in which a request was sent that the follower has accepted.
	round uint64
	// match is the last entry that it is known to have.
	match uint64
	// took is how long the last request with entries has taken, or zero if there was none.
	took time.Duration
}

func (f *followers) currentRound() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.round
}

// nextRound returns a number that only the requests have that are sent from now on.
func (f *followers) nextRound() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.round++
	return f.round
}

func (f *followers) record(id string, in *raft.AppendEntriesRequest, round uint64, took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := f.byID[id]
	if in.Term < known.term {
		return
	}
	if in.Term > known.term {
		known = follower{term: in.Term}
	}
	known.round = max(known.round, round)
	known.match = max(known.match, in.PrevLogEntry+uint64(len(in.Entries)))
	if len(in.Entries) > 0 {
		known.took = max(took, 1)
	}
	f.byID[id] = known
	f.accepted.notify()
}

// in returns what a follower has acknowledged in a term.
func (f *followers) in(term uint64, id string) follower {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known := f.byID[id]; known.term == term {
		return known
	}
	return follower{}
}

// countVoters returns how many of the other voters match in a term, and how many votes a quorum has.
func (n *Node) countVoters(term uint64, match func(follower) bool) (count, quorum int) {
	others := n.voters(n.cfg.NodeID)
	for _, m := range others {
		if match(n.followers.in(term, m.ID)) {
			count++
		}
	}
	return count, (len(others)+1)/2 + 1
}
