package dispatcher

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// The more sessions a manager has, the less often it sends updates about other nodes. A node's own tasks are not delayed.
func TestTurnsOfManySessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Config{})
		s := newSession("n", 0, nil)
		turn := func() time.Duration {
			t.Helper()
			began := time.Now()
			if err := d.awaitTurn(t.Context(), s, began); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		if got := turn(); got != d.cfg.Coalesce {
			t.Errorf("a single session waits %s", got)
		}
		for i := range 1000 {
			d.sessions[fmt.Sprint(i)] = s
		}
		if got := turn(); got != d.cfg.Heartbeat {
			t.Errorf("one of 1,000 sessions waits %s with a change of other nodes", got)
		}
		after := func(wait time.Duration, changes *changeSet) {
			time.AfterFunc(wait, func() { s.apply(7, changes) })
		}
		network, task := newChangeSet(), newChangeSet()
		network.networkObjects["net"], task.tasksByNode["n"] = true, []string{"t"}
		after(50*time.Millisecond, network)
		if got := turn(); got != 100*time.Millisecond {
			t.Errorf("a change of a network waits %s", got)
		}
		after(50*time.Millisecond, task)
		if got := turn(); got != 50*time.Millisecond {
			t.Errorf("a change of its own tasks waits %s", got)
		}
		s.takePending()
		if got := turn(); got != d.cfg.Heartbeat {
			t.Errorf("after the next message it waits %s", got)
		}
	})
}

func TestWakeWaitsForNoTurn(t *testing.T) {
	d, s, changes := New(Config{}), newSession("n", 0, nil), newChangeSet()
	changes.addService(&store.Service{Sleep: &store.Sleep{Stopped: true}}, &store.Service{})
	s.networkSince["net"], changes.staleFeeds["net"] = time.Now(), true
	s.apply(7, changes)
	if got := d.pause(s.urgency()); got != 0 {
		t.Errorf("a wake waits %s, want no pause", got)
	}
}
