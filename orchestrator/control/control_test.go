package control_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

type probe struct {
	resets, events, rounds int
	round                  func(n int) (time.Time, error)
}

func (p *probe) Reset(*store.View)   { p.resets++ }
func (p *probe) Observe(store.Event) { p.events++ }
func (p *probe) Round(context.Context) (time.Time, error) {
	p.rounds++
	if p.round == nil {
		return time.Time{}, nil
	}
	return p.round(p.rounds)
}

func node(id string) *store.Node {
	n := &store.Node{}
	n.ID = id
	return n
}

// run runs the loop until the end of the test.
func run(t *testing.T, s *store.Store, p *probe) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- control.Run(ctx, s, slog.New(slog.DiscardHandler), p) }()
	synctest.Wait()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestChangesTriggerRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		p := &probe{}
		run(t, s, p)
		if p.resets != 1 || p.rounds != 1 {
			t.Fatalf("at start: %+v", p)
		}
		storetest.Create(t, s, prop, node("a"), node("b"))
		synctest.Wait()
		if p.events != 2 || p.rounds != 2 {
			t.Fatalf("after a commit: %+v", p)
		}
		<-time.After(time.Hour) // virtual time
		if p.rounds != 2 {
			t.Fatalf("rounds without a change: %+v", p)
		}
	})
}

// A node can cause a hundred no-op updates per second. Each would make the loops retry the placement of pending tasks.
func TestUpdatesWithoutChangesAreNotObserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		storetest.Create(t, s, prop, node("a"))
		p := &probe{}
		run(t, s, p)
		update := func(change func(*store.Node)) {
			storetest.Do(t, s, prop, func(tx *store.Tx) {
				next := *tx.Node("a")
				change(&next)
				tx.Update(&next)
			})
			synctest.Wait()
		}
		if update(func(*store.Node) {}); p.events != 0 {
			t.Error("an update without changes was observed")
		}
		if update(func(n *store.Node) { n.Stopping = true }); p.events != 1 {
			t.Error("a change was not observed")
		}
	})
}

func TestRoundIsRepeatedAtRequestedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := storetest.New()
		start := time.Now()
		var at []time.Duration
		p := &probe{round: func(n int) (time.Time, error) {
			at = append(at, time.Since(start))
			if n < 3 {
				return time.Now().Add(time.Minute), nil
			}
			return time.Time{}, nil
		}}
		run(t, s, p)
		<-time.After(time.Hour)
		synctest.Wait()
		if len(at) != 3 || at[2] != 2*time.Minute {
			t.Fatalf("rounds at %v", at)
		}
	})
}

func TestFailedRoundsAreRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := storetest.New()
		p := &probe{round: func(n int) (time.Time, error) {
			if n < 12 {
				return time.Time{}, errors.New("no quorum")
			}
			return time.Time{}, nil
		}}
		run(t, s, p)
		<-time.After(time.Minute)
		synctest.Wait()
		if p.rounds != 12 {
			t.Fatalf("%d rounds in a minute", p.rounds)
		}
	})
}

func restore(s *store.Store, write func(io.Writer) error) error {
	var buf bytes.Buffer
	if err := write(&buf); err != nil {
		return err
	}
	return s.Restore(&buf)
}

func TestLoopRestartsAfterWatcherIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		p := &probe{}
		storetest.Create(t, s, prop, node("a"))
		run(t, s, p)
		snapshot := s.Snapshot()
		if err := restore(s, snapshot); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if p.resets != 2 || p.rounds != 2 {
			t.Fatalf("after a restore: %+v", p)
		}
	})
}
