package store

import (
	"context"
	"testing"
)

type lastBatch struct{ Batch }

func (p *lastBatch) Propose(_ context.Context, b Batch) (uint64, error) {
	p.Batch = b
	return 1, nil
}

func TestQuotaConflictsOnlyWhenItIsTight(t *testing.T) {
	for _, c := range []struct {
		room             int
		draft, conflicts bool
	}{{rivals, false, false}, {rivals - 1, false, true}, {rivals, true, true}} {
		var p [2]lastBatch
		for i := range p {
			create := func(tx *Tx) error {
				o := &Service{}
				o.ID = NewID()
				o.Spec.Name = o.ID
				tx.Create(o)
				return tx.CheckQuota(func(v *View) (bool, error) { return Ample(1, c.room-v.ServiceCount()), nil })
			}
			err := Transact(t.Context(), New(), &p[i], create)
			if c.draft {
				err = Atomically(t.Context(), New(), &p[i], func(s *Store, p Proposer) error { return Transact(t.Context(), s, p, create) })
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := p[0].Footprint.Conflicts(p[1].Footprint); got != c.conflicts {
			t.Errorf("%+v: conflicts is %t", c, got)
		}
	}
}
