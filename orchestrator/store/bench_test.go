package store

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// BenchmarkEncode encodes a batch of status reports from running tasks.
func BenchmarkEncode(b *testing.B) {
	var changes []Change
	for range 100 {
		old := &Task{}
		old.ID, old.ServiceID, old.NodeID, old.Slot = NewID(), NewID(), NewID(), 7
		old.NetworksAttachments = []swarm.NetworkAttachment{{}}
		next := *old
		next.Status = swarm.TaskStatus{State: swarm.TaskStateRunning, Timestamp: time.Now().UTC(), Message: "started"}
		changes = append(changes, Change{Action: Update, Kind: KindTask, Key: old.ID, Object: &next, old: old})
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := (Batch{Time: time.Now(), Changes: changes}).Encode(); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkApply updates a task and reads it, among many.
func BenchmarkApply(b *testing.B) {
	s := New()
	var ids []string
	for range 10_000 {
		t := &Task{}
		t.ID, t.ServiceID, t.NodeID = NewID(), "service", "node"
		ids = append(ids, t.ID)
		s.view.put(t)
	}
	b.ReportAllocs()
	for i := uint64(1); b.Loop(); i++ {
		t := s.view.Task(ids[i%uint64(len(ids))])
		if err := s.Apply(i, Batch{Changes: []Change{{Action: Update, Kind: KindTask, Key: t.ID, Base: Version(t), Object: t}}}); err != nil {
			b.Fatal(err)
		}
	}
}
