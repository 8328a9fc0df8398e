package agent_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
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
