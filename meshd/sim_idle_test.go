package meshd

import (
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// idleWork lists the functions that may wake up in a cluster without services, by the beginning of their names.
var idleWork = []string{
	// Heartbeats, and the simulated network that carries them.
	"orchestrator/agent.(*Agent).runAcker", "orchestrator/dispatcher.(*Dispatcher).stream", "orchestrator/liveness.(*Monitor).Run",
	"orchestrator/transport/rpc/rpctest.",
	// The records and permissions of nodes.
	"orchestrator/dispatcher.(*Dispatcher).keepDescribed", "orchestrator/dispatcher.(*Dispatcher).submit",
	"orchestrator/dispatcher.(*Dispatcher).recordReports", "orchestrator/transport/rpc.(*Server).recheck", "meshd/manager.(*Manager).reconnectNodes",
	// The leader's control loops, and the search for unused networks.
	"orchestrator/control.runRounds", "orchestrator/agent.(*Agent).runPruner",
	"orchestrator/leader.awaitClockStep",
}

func TestUnusedFeaturesAreIdle(t *testing.T) {
	runtime.SetBlockProfileRate(1)
	defer runtime.SetBlockProfileRate(0)
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 1, 1)
		defer s.close()
		time.Sleep(time.Minute)
		before := wakeUps()
		time.Sleep(11 * time.Minute)
		total := int64(0)
		for name, n := range wakeUps() {
			n -= before[name]
			total += n
			if n > 0 && !slices.ContainsFunc(idleWork, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
				t.Errorf("%s woke up %d times in an idle cluster, want no timer until its feature is used; see tick.Demand", name, n)
			}
		}
		var stacks strings.Builder
		if err := pprof.Lookup("goroutine").WriteTo(&stacks, 1); err != nil {
			t.Fatal(err)
		}
		for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
			if strings.Contains(stack, "tick.(*Demand)") {
				t.Errorf("an unused feature has a goroutine:\n%s", stack)
			}
		}
		if total == 0 {
			t.Error("no wake-ups were counted, want those of the heartbeats")
		}
	})
}

// wakeUps returns how often each function of this module has waited in a select statement or for a channel.
func wakeUps() map[string]int64 {
	var records []runtime.BlockProfileRecord
	n, ok := 0, false
	for !ok {
		records = make([]runtime.BlockProfileRecord, n)
		n, ok = runtime.BlockProfile(records)
	}
	counts := map[string]int64{}
	for _, r := range records[:n] {
		frames := runtime.CallersFrames(r.Stack())
		for f, more := frames.Next(); more; f, more = frames.Next() {
			name, ours := strings.CutPrefix(f.Function, "github.com/meshd/meshd/")
			if strings.HasPrefix(name, "runtime.") || strings.HasPrefix(name, "internal/tick.") {
				continue
			}
			if ours {
				counts[name] += r.Count
			}
			break
		}
	}
	return counts
}
