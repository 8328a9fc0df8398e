package dispatcher

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
)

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

// Only a few sessions start at a time. The others get heartbeats meanwhile, and nodes that do not
// read delay them only for a short time.
func TestStartSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestCluster(t).start(Config{})
		slow := cap(d.startSlots)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var started, sending, heartbeats atomic.Int64
		start := func(i int, readTime time.Duration) {
			s, err := d.openSession(fmt.Sprint("node", i), func(error) {})
			if err != nil {
				t.Error(err)
				return
			}
			go func() {
				defer d.closeSession(s)
				d.sendFirst(ctx, s, func(m *protocol.Message) error {
					if m.Tasks == nil {
						heartbeats.Add(1)
						return nil
					}
					if n := sending.Add(1); n > int64(2*slow) {
						t.Errorf("%d sessions start at a time", n)
					}
					started.Add(1)
					select {
					case <-ctx.Done():
					case <-time.After(readTime):
					}
					sending.Add(-1)
					return nil
				})
			}()
		}
		for i := range slow {
			start(i, time.Hour)
		}
		synctest.Wait()
		for i := range 40 * slow {
			start(slow+i, 100*time.Millisecond)
		}
		time.Sleep(maxStartTime + 2*time.Second)
		synctest.Wait()
		if n := started.Load(); n < int64(10*slow) || n > int64(30*slow) {
			t.Errorf("%d of %d sessions have started after about 2 s", n, 41*slow)
		}
		if heartbeats.Load() == 0 {
			t.Error("waiting sessions get no heartbeats")
		}
		time.Sleep(4 * time.Second)
		synctest.Wait()
		if n := started.Load(); n != int64(41*slow) {
			t.Errorf("%d of %d sessions have started", n, 41*slow)
		}
		cancel()
		synctest.Wait()
	})
}
