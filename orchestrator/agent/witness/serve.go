package witness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent/runner"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Command is the first argument with which meshd starts itself as the witness. The program must then call Serve.
const Command = "witness-tasks"

// processName does not contain "meshd", so that the witness survives "pkill meshd".
const processName = "mesh-witness"

const (
	// callTimeout leaves time to try several managers before the leader gives the node up.
	callTimeout = 2 * time.Second
	// checkPause is the time between two checks of all tasks.
	checkPause = 2 * time.Second
	// failedAfter is how long a task must fail its checks before it is reported. "docker commit" also pauses a container.
	failedAfter = 10 * time.Second
)

// Serve runs the witness.
func Serve([]string) error {
	proc.AwaitRelease(processName)
	var o orders
	if err := json.NewDecoder(os.NewFile(proc.FirstStandbyFile, "orders")).Decode(&o); err != nil {
		return fmt.Errorf("only meshd can start the witness: %w", err)
	}
	keeper, err := certs.Import(o.Credentials)
	if err != nil {
		return err
	}
	inspector, err := runner.NewInspector(o.Engine)
	if err != nil {
		return err
	}
	defer inspector.Close()
	client := rpc.NewClient(keeper)
	defer client.Close()
	if o.Source.IsValid() {
		client.Over(rpc.TCPFrom(o.Source))
	}
	w := &witness{caller: client, failing: inspector.Failing, appointed: o.isCurrent, managers: o.Managers}
	w.run(context.Background())
	return nil
}

// isCurrent reports whether no daemon has replaced or dismissed the witness.
func (o orders) isCurrent() bool {
	token, err := os.ReadFile(o.Path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return string(token) == o.Token
}

// witness checks and reports in two goroutines, so that a slow engine delays no report.
type witness struct {
	caller rpc.Caller
	// failing returns the IDs of the tasks that do not serve at the moment.
	failing   func(context.Context, []protocol.WitnessedTask) []string
	appointed func() bool
	// managers begins with the one that has last accepted a report.
	managers []string

	mu     sync.Mutex
	tasks  []protocol.WitnessedTask
	failed []string
}

// run returns when the node needs this witness no more, or ctx ends.
func (w *witness) run(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	var checking sync.WaitGroup
	defer checking.Wait()
	defer stop()
	checking.Go(func() { w.check(ctx) })
	for w.appointed() && w.report(ctx) {
		if !tick.Sleep(ctx, protocol.WitnessPeriod) {
			return
		}
	}
}

// report tries the managers until one accepts the report. It returns false if one has dismissed the witness.
func (w *witness) report(ctx context.Context) bool {
	for _, addr := range w.managers {
		w.mu.Lock()
		report := protocol.WitnessReport{Failed: w.failed}
		w.mu.Unlock()
		var reply protocol.WitnessReply
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		err := w.caller.Call(limited, addr, protocol.PathWitness, report, &reply)
		cancel()
		if errors.Is(err, certs.ErrBlocked) || errdefs.IsFailedPrecondition(err) {
			return false
		}
		if err == nil {
			others := slices.DeleteFunc(reply.Managers, func(other string) bool { return other == addr })
			w.managers = append([]string{addr}, others...)
			w.mu.Lock()
			w.tasks = reply.Tasks
			w.mu.Unlock()
			break
		}
	}
	return true
}

// check keeps the list of failed tasks current until ctx ends.
func (w *witness) check(ctx context.Context) {
	var since map[string]time.Time
	for tick.Sleep(ctx, checkPause) {
		w.mu.Lock()
		tasks := w.tasks
		w.mu.Unlock()
		var failed []string
		next := map[string]time.Time{}
		for _, id := range w.failing(ctx, tasks) {
			first, before := since[id]
			if !before {
				first = time.Now()
			}
			next[id] = first
			if time.Since(first) >= failedAfter {
				failed = append(failed, id)
			}
		}
		since = next
		w.mu.Lock()
		w.failed = failed
		w.mu.Unlock()
	}
}
