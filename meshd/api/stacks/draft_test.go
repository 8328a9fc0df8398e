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

func TestDeploySaysThatItUndoesARotation(t *testing.T) {
	_, c := membertest.New(t)
	set := func(data string) func(*store.Tx) error {
		return func(tx *store.Tx) error {
			if old := tx.Secret("key"); old != nil {
				next := *old
				next.Spec.Data = []byte(data)
				tx.UpdatePayload(&next)
				return nil
			}
			s := &store.Secret{}
			s.ID, s.Spec.Name, s.Spec.Labels, s.Spec.Data = "key", "shop_key", map[string]string{store.StackLabel: "shop"}, []byte(data)
			tx.Create(s)
			return nil
		}
	}
	for i, step := range []struct{ rotated, deployed, want string }{
		{"", "a", ""},
		{"", "b", ""},
		{"c", "b", `secret shop_key was changed after the last deploy, as by "meshctl secret update"`},
		{"d", "d", ""},
		{"e", "f", "was changed after the last deploy"},
		{"g", "g", ""},
		{"", "f", "secret shop_key gets data back"},
	} {
		if step.rotated != "" {
			if err := store.Transact(t.Context(), c.Store(), c, set(step.rotated)); err != nil {
				t.Fatal(err)
			}
		}
		d, err := newDraft(t.Context(), c, store.Deploy{ID: fmt.Sprint("d", i), Stack: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Transact(t.Context(), d.Store(), d, set(step.deployed)); err != nil {
			t.Fatal(err)
		}
		d.steps = d.state.TakeSteps()
		warnings, err := d.review()
		if got := strings.Join(warnings, "\n"); err != nil || !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("%+v: got %q and error %v", step, got, err)
		}
		if err := d.commit(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}
