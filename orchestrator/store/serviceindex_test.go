package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

var byColour = IndexServices("colour", func(s *Service) []string { return []string{s.Spec.Labels["a"], s.Spec.Labels["b"]} })

func TestIndexesFindWhatAScanFinds(t *testing.T) {
	s, rng := New(), rand.New(rand.NewPCG(1, 2))
	pick := func() string { return []string{"a", "b", "c", "/d", "e", "f", "g"}[rng.IntN(7)] }
	for step := range 2000 {
		err := Transact(t.Context(), s, s.Local(), func(tx *Tx) error {
			next := &Service{}
			next.ID, next.Spec.Labels = fmt.Sprint(rng.IntN(20)), map[string]string{"a": pick(), "b": pick()}
			next.Spec.Name = next.ID
			switch old := tx.Service(next.ID); {
			case old == nil:
				tx.Create(next)
			case rng.IntN(3) == 0:
				tx.Remove(old)
			default:
				next.Meta = old.Meta
				tx.Update(next)
			}
			if specs := tx.SpecsOf(next.ID); len(specs) > 1 {
				tx.Remove(specs[0])
			}
			mounts := []mount.Mount{{Source: pick() + []string{"", "", "", "", "/", "{{.Task.Slot}}"}[rng.IntN(6)]}}
			tx.Create(&Spec{ServiceID: next.ID, Number: uint64(step), Template: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: mounts}}})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, store := range []*Store{s, s.Draft()} {
			store.View(func(v *View) {
				value := pick()
				coloured := slices.DeleteFunc(v.Services(), func(s *Service) bool { return !slices.Contains(byColour.of(s), value) })
				mounting := slices.DeleteFunc(v.Services(), func(s *Service) bool {
					return !slices.ContainsFunc(v.SpecsOf(s.ID), func(o *Spec) bool {
						source := o.Template.ContainerSpec.Mounts[0].Source
						return source == value || source == value+"/" || len(source) > 3
					})
				})
				if !slices.Equal(byColour.Find(v, value), coloured) || !slices.Equal(v.ServicesMounting(value), mounting) {
					t.Fatalf("step %d: an index differs for %s", step, value)
				}
			})
		}
	}
}
