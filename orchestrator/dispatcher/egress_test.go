package dispatcher

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestEgress(t *testing.T) {
	w := newTestCluster(t)
	w.Change(func(tx *store.Tx) {
		s := *tx.Service("db")
		s.Spec.Labels = map[string]string{label.Egress: "n3"}
		tx.Update(&s)
	})
	d := w.start(Config{DrainTimeout: time.Millisecond})
	w.Add(dispatchertest.Task("d1", "db", "n1", 13, swarm.TaskStateAssigned))
	if reply, err := d.waitDrained(t.Context(), protocol.DrainedRequest{TaskID: "d1", Starting: true}); !slices.Contains(reply.Late, "n3") {
		t.Errorf("the start has waited for %v (%v), want the gateway too", reply.Late, err)
	}
	var f *feed
	w.Store.View(func(v *store.View) { f = newFeed(v, v.Ingress(), v.Index()) })
	w.Change(func(tx *store.Tx) { tx.Remove(tx.Service("db")) })
	w.Store.View(func(v *store.View) { f.refreshTask(v, v.Ingress(), "d1") })
	if got := f.current.endpoints["d1"].Egress; got != "n3" {
		t.Errorf("all nodes know the task of the removed service with %q, want n3", got)
	}
}
