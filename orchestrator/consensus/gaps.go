package consensus

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// When raft installs the leader's snapshot, it keeps the end of the old log. A gap follows those entries, and they may never have been
// committed. As the leader, raft would send them to other managers. So they are deleted, and the log never has a gap. Raft's own
// remedy, MonotonicLogStore, would also delete later entries that this manager has acknowledged.

// dropReplaced deletes the entries up to a new snapshot, unless the log leads to it. Later entries stay: raft remembers the end of its
// log, and replaces them when the leader sends its own.
func (d *disk) dropReplaced(index, term uint64) error {
	var l raft.Log
	switch err := d.logs.GetLog(index, &l); {
	case err == nil && l.Term == term:
		return nil
	case err != nil && !errors.Is(err, raft.ErrLogNotFound):
		return err
	}
	return d.dropUpTo(index)
}

func (d *disk) dropUpTo(index uint64) error {
	first, err := d.logs.FirstIndex()
	if err != nil || first == 0 || first > index {
		return err
	}
	return d.status.record(d.logs.DeleteRange(first, index))
}

// checkLog reads all entries, and deletes those that the newest snapshot has replaced. They remain after a crash, and versions up to
// 0.7 have kept them. An entry that is missing after the snapshot is damage.
func (d *disk) checkLog() error {
	list, err := d.snapshots.List()
	if err != nil {
		return err
	}
	snapshot := &raft.SnapshotMeta{}
	if len(list) > 0 {
		snapshot = list[0]
	}
	var replaced uint64
	err = recoverPanics(func() (err error) {
		replaced, err = lastReplaced(d.logs, snapshot)
		return err
	})
	if err != nil {
		return damagedError(d.path, err)
	}
	if err := d.dropUpTo(replaced); err != nil {
		return fmt.Errorf("consensus: compact %s: %w", d.path, err)
	}
	return nil
}

// lastReplaced returns the index of the last entry that does not lead to the snapshot or continue it, or zero if there is none.
func lastReplaced(logs raft.LogStore, snapshot *raft.SnapshotMeta) (uint64, error) {
	last, err := logs.LastIndex()
	if err != nil || last < snapshot.Index {
		return last, err
	}
	for i := last; i > 0; i-- {
		var l raft.Log
		switch err := logs.GetLog(i, &l); {
		case errors.Is(err, raft.ErrLogNotFound) && i <= snapshot.Index:
			return i, nil
		case err != nil:
			return 0, fmt.Errorf("log entry %d: %w", i, err)
		case i == snapshot.Index && l.Term != snapshot.Term:
			return last, nil
		}
	}
	return 0, nil
}
