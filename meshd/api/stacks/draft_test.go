package stacks

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestCommitIsOneBatchIfItFits(t *testing.T) {
	for size, atomic := range map[int]bool{1: true, store.MaxBatch / 5: false} {
		_, c := membertest.New(t)
		c.Upgrade(t)
		batches := 0
		c.Refuse(func(b store.Batch) error {
			if data, _ := b.Encode(); len(data) > store.MaxBatch {
				return store.ErrTooLarge
			}
			batches++
			return nil
		})
		d, err := newDraft(t.Context(), c, store.Deploy{ID: "d", Stack: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 6 {
			s := &store.Service{}
			s.ID, s.Spec.Name, s.Spec.Labels = fmt.Sprint(i), fmt.Sprint(i), map[string]string{store.StackLabel: "shop", "x": strings.Repeat("x", size)}
			storetest.Create(t, d.Store(), d, s)
		}
		d.steps = d.state.TakeSteps()
		if err := d.commit(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := states(c.Store()); got != "complete" || c.Service("5") == nil || (batches == 1) != atomic {
			t.Errorf("size %d: deploy %q in %d batches, want a complete one with all services; atomic: %v", size, got, batches, atomic)
		}
	}
}
