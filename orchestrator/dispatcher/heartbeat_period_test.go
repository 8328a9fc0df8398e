package dispatcher

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// A node disconnects from a manager that is silent for three periods, so the next message of any kind must announce a longer period.
func TestPeriodFollowsTheSizeOfTheCluster(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{Heartbeat: time.Hour, Lease: 3 * time.Hour})
	a := connect(t, d, "n1")
	<-a.messages
	for _, step := range []struct {
		change func(*store.Tx, string)
		nodes  int
		factor time.Duration
	}{
		{func(tx *store.Tx, id string) { tx.Create(&store.Node{Node: swarm.Node{ID: id}}) }, nodesPerPeriod, 2},
		{func(tx *store.Tx, id string) { tx.Remove(tx.Node(id)) }, 10, 1},
	} {
		storetest.Do(t, w.store, w.proposer, func(tx *store.Tx) {
			for i := range step.nodes {
				step.change(tx, fmt.Sprint("more", i))
			}
		})
		m := a.until("the other nodes", func(m *protocol.Message) bool { return len(m.Nodes)+len(m.NodesGone) >= step.nodes })
		if m.Heartbeat != step.factor*time.Hour || d.lease() != step.factor*3*time.Hour {
			t.Errorf("period %v and lease %v, want %d times the configured ones", m.Heartbeat, d.lease(), step.factor)
		}
	}
}

// Only a few sessions send at a time. A session whose node does not read delays the others only briefly.
func TestSendSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Config{})
		const rounds = 3
		ctx, cancel := context.WithCancel(t.Context())
		var sending atomic.Int64
		var sessions sync.WaitGroup
		for i := range rounds * cap(d.sendSlots) {
			d.sessions[fmt.Sprint(i)] = nil
		}
		for range d.sessions {
			sessions.Go(func() {
				d.inSendSlot(ctx, func() error {
					sending.Add(1)
					<-ctx.Done()
					return nil
				})
			})
		}
		for round := range rounds {
			synctest.Wait()
			if got, want := int(sending.Load()), (round+1)*cap(d.sendSlots); got != want {
				t.Errorf("%d sessions send in round %d, want %d", got, round, want)
			}
			time.Sleep(maxSendTime)
		}
		cancel()
		sessions.Wait()
	})
}

func TestSessionsStartAfterTheElection(t *testing.T) {
	for _, c := range []struct {
		sessions       int
		election, want time.Duration
	}{{1, time.Second, 0}, {10000, 0, 0}, {10000, time.Second, time.Second}, {10000, time.Hour, maxElectionWait}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			d := New(Config{Electing: func() bool { return time.Since(began) < c.election }})
			for i := range c.sessions {
				d.sessions[fmt.Sprint(i)] = nil
			}
			d.awaitElection(t.Context())
			if got := time.Since(began); got != c.want {
				t.Errorf("%d sessions and an election of %v: waited for %v, want %v", c.sessions, c.election, got, c.want)
			}
		})
	}
}
