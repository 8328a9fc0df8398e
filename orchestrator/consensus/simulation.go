package consensus

import "time"

// Simulation lets tests of whole managers provoke what is rare in a real cluster. The zero value changes nothing.
type Simulation struct {
	// SnapshotAfter is the number of entries after which a snapshot is taken, within a second or two. A quarter of them stays in the log.
	SnapshotAfter uint64
	// BeforeWrite is called before each write to the log or to a snapshot. It may block, and its error fails the write.
	BeforeWrite func() error
}

func (s Simulation) beforeWrite() error {
	if s.BeforeWrite == nil {
		return nil
	}
	return s.BeforeWrite()
}

// snapshots returns how often raft checks the length of its log, at which length it takes a snapshot, and how many entries it keeps.
func (s Simulation) snapshots() (every time.Duration, after, keep uint64) {
	if s.SnapshotAfter == 0 {
		return snapshotEvery, snapshotAfter, keepLogs
	}
	return time.Second, s.SnapshotAfter, s.SnapshotAfter / 4
}
