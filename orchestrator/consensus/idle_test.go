package consensus

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// instantFollower accepts every request at once, or rejects it. The follower "gone" cannot be reached.
type instantFollower struct {
	transport
	rejects bool
}

func (f *instantFollower) AppendEntries(id raft.ServerID, _ raft.ServerAddress, _ *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	if id == "gone" {
		return io.EOF
	}
	out.Success = !f.rejects
	return nil
}

func TestOnlyRepeatedRequestsAreDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, stop := &instantFollower{}, make(chan struct{})
		log := &watchedLog{LogStore: raft.NewInmemStore()}
		leader := &idleTransport{transport: follower, log: log, stop: stop}
		expect := func(what string, to raft.ServerID, in raft.AppendEntriesRequest, want time.Duration) {
			t.Helper()
			began := time.Now()
			noError(t, leader.AppendEntries(to, "", &in, &raft.AppendEntriesResponse{}))
			if took := time.Since(began); took != want {
				t.Errorf("%s: sent after %v, want %v", what, took, want)
			}
		}
		upTo := func(index uint64) raft.AppendEntriesRequest {
			return raft.AppendEntriesRequest{Term: 1, PrevLogEntry: index, LeaderCommitIndex: index}
		}
		noError(t, log.StoreLog(&raft.Log{Index: 5}))
		expect("a new commit index", "a", upTo(5), 0)
		expect("the same again", "a", upTo(5), idlePause)
		expect("to another follower", "b", upTo(5), 0)
		for range 2 {
			expect("a heartbeat", "a", raft.AppendEntriesRequest{Term: 1}, 0)
			expect("an entry that is not committed", "a", raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, LeaderCommitIndex: 4}, 0)
		}

		time.AfterFunc(time.Millisecond, func() {
			if leader.AppendEntries("gone", "", &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{}) == nil {
				t.Error("a failed heartbeat has no error")
			}
		})
		expect("while a heartbeat fails", "a", upTo(5), time.Millisecond)

		time.AfterFunc(time.Millisecond, func() { noError(t, log.StoreLog(&raft.Log{Index: 6})) })
		expect("while an entry is added", "a", upTo(5), time.Millisecond)
		expect("after an entry was added", "a", upTo(5), 0)

		expect("the next commit index", "a", upTo(6), 0)
		follower.rejects = true
		expect("to a follower that has lost entries", "a", upTo(6), idlePause)
		follower.rejects = false
		expect("after a rejection", "a", upTo(6), 0)
		close(stop)
		expect("during the shutdown", "a", upTo(6), 0)
	})
}
