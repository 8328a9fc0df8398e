package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// idlePause is how long a leader delays a request that repeats the previous one.
const idlePause = 2 * time.Second

// transport is a raft.Transport with the optional methods that raft detects. A wrapper must keep them.
type transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// idleTransport slows down the replication of an idle leader. Beside its heartbeats, raft sends each follower the commit index
// every commitTimeout, even if it is unchanged. Those requests would be most of the work of idle managers.
//
// Such a request is delayed, not skipped: raft treats its response as proof that the follower still accepts this leader. A new
// entry ends the delay, and the request travels while the leader writes to its disk. So does a failed heartbeat: a follower that
// restarts needs the commit index again.
type idleTransport struct {
	transport
	log  *watchedLog
	stop <-chan struct{}
	// delivered maps the raft.ServerID of each follower that is up to date to the position that it last acknowledged.
	delivered sync.Map
	// failed is notified when a heartbeat or a request with new entries fails, for any follower.
	failed broadcast
}

// position identifies the end of a fully committed log.
type position struct{ term, index uint64 }

// AppendEntries implements raft.Transport.
func (t *idleTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	if len(in.Entries) > 0 || in.LeaderCommitIndex == 0 || in.LeaderCommitIndex != in.PrevLogEntry { // heartbeats have no commit index
		err := t.transport.AppendEntries(id, to, in, out)
		if err != nil {
			t.failed.notify()
		}
		return err
	}
	at := position{in.Term, in.PrevLogEntry}
	if last, _ := t.delivered.LoadAndDelete(id); last == at {
		t.pause(at.index)
	}
	err := t.transport.AppendEntries(id, to, in, out)
	if err == nil && out.Success {
		t.delivered.Store(id, at)
	}
	return err
}

// pause waits for an entry after index or a failed request, for idlePause at most.
func (t *idleTransport) pause(index uint64) {
	grown := t.log.grown.wait()
	if t.log.last.Load() > index {
		return
	}
	select {
	case <-grown:
	case <-t.failed.wait():
	case <-t.stop:
	case <-time.After(idlePause):
	}
}

// watchedLog is a log that reports when entries are about to be stored.
type watchedLog struct {
	raft.LogStore
	last  atomic.Uint64
	grown broadcast
}

// StoreLog implements raft.LogStore.
func (l *watchedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *watchedLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) > 0 {
		l.last.Store(entries[len(entries)-1].Index)
		l.grown.notify()
	}
	return l.LogStore.StoreLogs(entries)
}
