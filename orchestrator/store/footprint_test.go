package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

// recorder keeps the last batch.
type recorder struct {
	Proposer
	last Batch
}

func (r *recorder) Propose(ctx context.Context, b Batch) (uint64, error) {
	r.last = b
	return r.Proposer.Propose(ctx, b)
}

var words = []string{"a", "b", "c"}

// randomObject returns an object of any kind whose texts, and so its keys, names and indexed values, are all from words.
func randomObject(rng *rand.Rand) Object {
	word := func() string { return words[rng.IntN(len(words))] }
	o := declarations[rng.IntN(len(declarations))].newObject()
	var fill func(reflect.Value)
	fill = func(v reflect.Value) {
		switch {
		case !v.CanSet():
		case v.Kind() == reflect.String:
			v.SetString(word())
		case v.Type() == reflect.TypeFor[[]string]():
			v.Set(reflect.ValueOf([]string{word()}))
		case v.Type() == reflect.TypeFor[map[string]string]():
			v.Set(reflect.ValueOf(map[string]string{StackLabel: word()}))
		case v.Kind() == reflect.Struct:
			for _, field := range v.Fields() {
				fill(field)
			}
		}
	}
	fill(reflect.ValueOf(o).Elem())
	if t, is := o.(*Task); is {
		t.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: word()}}}
	}
	return o
}

// answers calls each method of a view that takes nothing or a text, and returns the result and the reads of each call.
func answers(s *Store) (results map[string][]string, reads map[string]*Footprint) {
	results, reads = map[string][]string{}, map[string]*Footprint{}
	for m := range reflect.TypeFor[*View]().Methods() {
		takesText := m.Type.NumIn() == 2 && m.Type.In(1) == reflect.TypeFor[string]()
		if m.Type.NumIn() > 1 && !takesText || slices.Contains([]string{"Index", "Changed", "FilesChanged", "Whole", "Visible"}, m.Name) {
			continue
		}
		for _, word := range words {
			v, call := s.view, m.Name+" "+word
			v.reads = querySet{}
			for _, out := range m.Func.Call([]reflect.Value{reflect.ValueOf(&v), reflect.ValueOf(word)}[:m.Type.NumIn()]) {
				results[call] = append(results[call], identities(out)...)
			}
			slices.Sort(results[call])
			reads[call] = v.footprint(v.index, nil)
		}
	}
	return results, reads
}

func identities(v reflect.Value) (out []string) {
	switch v.Kind() {
	case reflect.Func:
		for o := range v.Seq() {
			out = append(out, identities(o)...)
		}
	case reflect.Slice:
		for _, o := range v.Seq2() {
			out = append(out, identities(o)...)
		}
	case reflect.Pointer:
		out = []string{fmt.Sprint(v.Pointer())}
	default:
		out = []string{fmt.Sprint(v)}
	}
	return out
}

// Whenever a change alters what a method of View returns, it conflicts with a transaction that has called that method.
func TestFootprintsMissNoConflict(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	s := New()
	p := &recorder{Proposer: s.Local()}
	cluster := &Cluster{Level: Capability}
	cluster.ID = ClusterID
	if err := Transact(t.Context(), s, p, func(tx *Tx) error { tx.Create(cluster); return nil }); err != nil {
		t.Fatal(err)
	}
	conflicts, spared := 0, 0
	before, reads := answers(s)
	for range 600 {
		o, remove := randomObject(rng), rng.IntN(4) == 0
		err := Transact(t.Context(), s, p, func(tx *Tx) error {
			switch old := tx.lookup(o.Kind(), o.Key()); {
			case o.Kind() == KindCluster:
				return ErrExists
			case old != nil && remove:
				tx.Remove(old)
			default:
				tx.Save(o)
			}
			return nil
		})
		if err != nil {
			continue
		}
		after, next := answers(s)
		for call, f := range reads {
			switch changed, found := !slices.Equal(before[call], after[call]), f.Conflicts(p.last.Footprint); {
			case changed && !found:
				t.Fatalf("a change of %s %s alters %s without a conflict", o.Kind(), o.Key(), call)
			case changed:
				conflicts++
			case found && strings.HasPrefix(call, "Task ") && o.Kind() != KindTask:
				t.Fatalf("a change of a %s conflicts with %s", o.Kind(), call)
			case !found:
				spared++
			}
		}
		before, reads = after, next
	}
	if conflicts < 1000 || spared < 10*conflicts {
		t.Errorf("%d conflicts and %d calls without one, want many of the first and far more of the second", conflicts, spared)
	}
}

func TestLargeFootprintsConflictWithAll(t *testing.T) {
	s := New()
	p := &recorder{Proposer: s.Local()}
	footprint := func(prefix string, reads, writes int) *Footprint {
		err := Transact(t.Context(), s, p, func(tx *Tx) error {
			for i := range reads {
				tx.Task(fmt.Sprint(prefix, i))
			}
			for i := range writes {
				tx.Create(&Node{Node: swarm.Node{ID: fmt.Sprint(prefix, i)}})
			}
			return nil
		})
		if f := p.last.Footprint; err != nil || len(f.Reads) > maxQueries+1 || len(f.Writes) > maxQueries+1 {
			t.Fatalf("%d reads and %d writes: %v", len(f.Reads), len(f.Writes), err)
		}
		return p.last.Footprint
	}
	small := footprint("small", 1, 1)
	if small.Conflicts(footprint("other", 1, 1)) {
		t.Error("two small transactions conflict")
	}
	if !small.Conflicts(footprint("reader", 2*maxQueries, 1)) || !small.Conflicts(footprint("writer", 1, 2*maxQueries)) {
		t.Error("a large transaction does not conflict with a small one")
	}
}
