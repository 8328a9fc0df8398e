package journal

import (
	"fmt"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestEventsOfAddresses(t *testing.T) {
	j, a := &Journal{updated: make(chan struct{})}, store.Address{Pending: true}
	for _, change := range []func(){
		func() { a.Last.Node = "n1" }, func() { a.Pending = false }, func() { a.MoveTo = "n2" }, func() { a.Last.Node = "n2" },
		func() { a.Last.Term++ }, func() { a.Constraints = []string{"node.role==worker"} },
	} {
		old := a
		change()
		j.record(store.Commit{Events: []store.Event{{Action: store.Update, Old: &old, New: &a}}})
	}
	j.record(store.Commit{Events: []store.Event{{Action: store.Remove, Old: &a}}})
	got := ""
	for _, e := range j.entries {
		got += fmt.Sprintf("%s(%s)", e.Action, e.Actor.Attributes["to"])
	}
	if want := "create(n1)move(n2)update()remove()"; got != want {
		t.Errorf("got the events %s, want %s", got, want)
	}
}
