package agent_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/protocol"

	"github.com/moby/moby/api/types/swarm"
)

type listCounter struct {
	agent.Engine
	lists atomic.Int32
}

func (e *listCounter) Attached(ctx context.Context) ([]protocol.Attached, <-chan struct{}, error) {
	e.lists.Add(1)
	return e.Engine.Attached(ctx)
}

func TestContainersAreListedOnlyForNewSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		engine := &listCounter{Engine: r.engine}
		r.cfg.Engine = engine
		r.start()
		r.send(full())
		listsInAMinute := func() int32 {
			for range 60 {
				time.Sleep(time.Second)
				r.send(protocol.Message{})
			}
			return engine.lists.Swap(0)
		}
		listsInAMinute()
		if n := listsInAMinute(); n != 0 {
			t.Errorf("an idle agent listed the containers %d times, want 0", n)
		}
		r.agent.Announce()
		synctest.Wait()
		r.send(full())
		if listsInAMinute() == 0 {
			t.Error("containers were not listed for a new session, whose manager may need a report")
		}
	})
}

func TestSurplusTaskWaitsForItsClients(t *testing.T) {
	for name, end := range map[string]func(*rig, protocol.Assignment){
		"the clients finish":     func(r *rig, _ protocol.Assignment) { r.engine.Clients.Store(false) },
		"the service is removed": func(r *rig, a protocol.Assignment) { a.Task.Labels = nil; r.send(change(a)) },
		"the limit passes":       nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.engine.Clients.Store(true)
			r.start()
			r.send(full(mesh(task("t1", "assigned", "running"))))
			r.send(network(1, "t1"))
			r.waitForState("t1", swarm.TaskStateRunning)
			surplus := mesh(task("t1", "running", "remove"))
			surplus.Task.Labels = map[string]string{label.Scale: "1..3"}
			r.send(change(surplus))
			stoppedAfter := func(d time.Duration) bool {
				for range d / time.Second {
					time.Sleep(time.Second)
					r.send(protocol.Message{})
				}
				return r.engine.Events.Index("stop t1") >= 0
			}
			if stoppedAfter(elastic.ShrinkWait - 10*time.Second) {
				t.Fatal("stopped although it has clients")
			}
			wait := 15 * time.Second
			if end != nil {
				wait = 3 * time.Second
				end(r, surplus)
			}
			if !stoppedAfter(wait) {
				t.Errorf("not stopped after %s", name)
			}
		})
	}
}
