package witness

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

type callerFunc func(ctx context.Context, addr string, in protocol.WitnessReport, out *protocol.WitnessReply) error

func (f callerFunc) Call(ctx context.Context, addr, _ string, in, out any) error {
	return f(ctx, addr, in.(protocol.WitnessReport), out.(*protocol.WitnessReply))
}

func TestReportsOnlyLastingFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var paused, removed atomic.Bool
		var last atomic.Pointer[protocol.WitnessReport]
		var serving atomic.Value
		serving.Store("first")
		w := &witness{managers: []string{"dead", "first"}, appointed: func() bool { return true }}
		w.caller = callerFunc(func(ctx context.Context, addr string, in protocol.WitnessReport, out *protocol.WitnessReply) error {
			if addr != serving.Load() {
				<-ctx.Done()
				return ctx.Err()
			}
			if removed.Load() {
				return rpc.Removed("node")
			}
			last.Store(&in)
			*out = protocol.WitnessReply{Tasks: []protocol.WitnessedTask{{ID: "web"}}, Managers: []string{"first", "second"}}
			return nil
		})
		w.failing = func(_ context.Context, tasks []protocol.WitnessedTask) []string {
			if len(tasks) > 0 && paused.Load() {
				return []string{tasks[0].ID}
			}
			return nil
		}
		ended := make(chan struct{})
		go func() { w.run(t.Context()); close(ended) }()
		for _, step := range []struct {
			manager string
			paused  bool
			lasts   time.Duration
			want    []string
		}{
			{"first", false, 5 * time.Second, nil}, {"first", true, failedAfter - time.Second, nil}, {"first", false, 5 * time.Second, nil},
			{"first", true, failedAfter - time.Second, nil}, {"first", true, 5 * time.Second, []string{"web"}},
			{"second", false, 8 * time.Second, nil},
		} {
			serving.Store(step.manager)
			paused.Store(step.paused)
			last.Store(nil)
			time.Sleep(step.lasts)
			if got := last.Load(); got == nil || !slices.Equal(got.Failed, step.want) {
				t.Errorf("after %+v, the last report is %+v", step, got)
			}
		}
		removed.Store(true)
		<-ended
	})
}

func TestLaterDaemonEndsTheWitness(t *testing.T) {
	k := &Supervisor{Path: filepath.Join(t.TempDir(), "witness"), Logger: slog.New(slog.DiscardHandler)}
	current := func() orders {
		w, err := k.start(Node{})
		if err != nil {
			t.Fatal(err)
		}
		defer w.kill()
		token, err := os.ReadFile(k.Path)
		if err != nil || !w.holdBack() {
			t.Fatalf("the witness does not wait; error: %v", err)
		}
		return orders{Path: k.Path, Token: string(token)}
	}
	first, second := current(), current()
	if first.isCurrent() || !second.isCurrent() {
		t.Errorf("the first is current: %v, the second: %v; want only the second", first.isCurrent(), second.isCurrent())
	}
	if err := errors.Join(k.Dismiss(), k.Dismiss()); err != nil || second.isCurrent() {
		t.Errorf("a dismissed witness is current: %v; error: %v", second.isCurrent(), err)
	}
}
