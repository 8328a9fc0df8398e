package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/store"
)

// Replay returns a new store with all that this manager has on disk, including entries that may not be committed. A manager that starts
// applies its log only when it has a leader.
func (n *Node) Replay() (*store.Store, error) {
	stop := make(chan struct{})
	close(stop) // so that a failure does not block
	scratch, next := newFSM(store.New(), nil, stop), uint64(1)
	snapshots, err := n.disk.snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("consensus: list snapshots: %w", err)
	}
	if len(snapshots) > 0 {
		_, data, err := n.disk.snapshots.Open(snapshots[0].ID)
		if err == nil {
			err = scratch.Restore(data)
		}
		if err != nil {
			return nil, fmt.Errorf("consensus: read snapshot: %w", err)
		}
		next = snapshots[0].Index + 1
	}
	for last := n.raft.LastIndex(); next <= last; next++ {
		var entry raft.Log
		if err := n.disk.logs.GetLog(next, &entry); err != nil {
			return nil, fmt.Errorf("consensus: read log entry %d: %w", next, err)
		}
		if entry.Type == raft.LogCommand {
			scratch.Apply(&entry)
		}
	}
	return scratch.store, scratch.failure()
}
