package dispatcher

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// No node can filter, and none has a task.
func TestRevocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		var unfinished atomic.Bool
		d := w.start(Config{Config: liveness.Config{NodeID: "n1", Heartbeat: time.Minute}, Revokes: func(_ *store.View, events []store.Event) []Revocation {
			if len(events) == 0 || events[0].Object().Kind() != store.KindService {
				return nil
			}
			return []Revocation{{Waits: func(*store.View) (bool, []string) { return unfinished.Load(), nil }}}
		}})
		expect := func(want string) {
			t.Helper()
			time.Sleep(2 * time.Second)
			open, err := d.Revocations(t.Context())
			got := ""
			for _, r := range open {
				for _, m := range r.Missing {
					got += m.ID + " " + string(m.Reason) + ";"
				}
			}
			if err != nil || got != want {
				t.Errorf("got %q, %v, want %q", got, err, want)
			}
		}
		down := func(id string, orderly bool) {
			w.change(func(tx *store.Tx) {
				n := *tx.Node(id)
				n.Status.State, n.Stopping = swarm.NodeStateDown, orderly
				tx.Update(&n)
			})
		}
		ack1, ack2 := acker(t, d, "n1"), acker(t, d, "n2")
		ack1("")
		ack2("")
		w.labelService("web", labels{"mesh.http.host": "a.example"})
		expect("n1 pending;n2 pending;n3 silent;")
		unfinished.Store(true)
		ack1("")
		down("n3", false)
		expect("n1 pending;n2 pending;n3 down;")
		unfinished.Store(false)
		d.recordAck("n2", protocol.Ack{Networks: map[string]uint64{meshNet: w.store.Changed()}, ProxyBehind: true})
		expect("n2 pending;n3 down;")
		ack2("")
		down("n1", false) // it has the change already
		expect("n3 down;")
		down("n3", true)
		expect("")
	})
}
