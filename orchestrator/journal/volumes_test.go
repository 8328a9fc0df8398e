package journal

import (
	"slices"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestEventsOfVolumes(t *testing.T) {
	for cause, want := range map[store.VolumeCause][]string{store.ByRequest: {"queued", "copying", "failed"}, store.BySchedule: {"failed"}} {
		j := &Journal{updated: make(chan struct{})}
		var old store.Object
		for _, phase := range []store.VolumePhase{store.OpQueued, store.OpCopying, store.OpCopying, store.OpFailed, store.OpFailed} {
			op := &store.VolumeOp{Action: store.BackUpVolumes, Cause: cause, Volumes: []string{"data"}, Phase: phase}
			j.record(store.Commit{Events: []store.Event{{Old: old, New: op}}})
			old = op
		}
		j.record(store.Commit{Events: []store.Event{{Action: store.Remove, Old: old}}})
		var got []string
		for _, e := range j.entries {
			got = append(got, e.Actor.Attributes["phase"])
		}
		if !slices.Equal(got, want) {
			t.Errorf("by %s: got the phases %q, want %q", cause, got, want)
		}
	}
}
