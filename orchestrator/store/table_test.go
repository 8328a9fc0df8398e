package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

// The sorted list is changed in place, and must always be the one that a new call of sorted returns.
func TestListFollowsChanges(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	table := newTable[*Node](nil)
	for step := range 2000 {
		n := &Node{}
		n.ID = fmt.Sprint(rng.IntN(100))
		before := table.all()
		kept := slices.Clone(before)
		if rng.IntN(3) == 0 {
			table.remove(n.ID)
		} else {
			table.put(n)
		}
		if want := sorted(table.rows); !slices.Equal(table.all(), want) {
			t.Fatalf("step %d: the list differs after a change of %s", step, n.ID)
		}
		if !slices.Equal(before, kept) {
			t.Fatalf("step %d: a list that was returned has changed", step)
		}
	}
}

// A copy has the same objects and indexes, and later changes of the table do not affect it.
func TestCopyOfTable(t *testing.T) {
	byRole := func(n *Node) []string { return []string{string(n.Spec.Role)} }
	nodes := newTable(nil, byRole)
	add := func(id, role string) {
		n := &Node{}
		n.ID, n.Spec.Role = id, swarm.NodeRole(role)
		nodes.put(n)
	}
	add("a", "worker")
	add("b", "manager")
	c := nodes.copy().(*table[*Node])
	add("c", "worker")
	nodes.remove("a")
	if got := c.by(0, "worker"); len(got) != 1 || got[0].ID != "a" {
		t.Errorf("workers in the copy: %v", got)
	}
	if len(c.all()) != 2 || c.rows["b"] == nil || len(nodes.by(0, "worker")) != 1 {
		t.Errorf("the copy has %d objects", len(c.all()))
	}
}
