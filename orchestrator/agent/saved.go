package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
)

const savedFile = "assignments.json"

// The pause after a write grows with the file, so that saving takes the same part of a processor however many tasks a node has.
const minSavePause, savePausePerTask, maxSavePause = 250 * time.Millisecond, 20 * time.Millisecond, 5 * time.Second

// saved is the content of the file of assignments. With it a new agent continues the tasks of
// the earlier one until a manager sends the current assignments.
type saved struct {
	Format int
	// Index is the newest raft index that this node has seen.
	Index       uint64
	Assignments []protocol.Assignment
}

// load reads the saved assignments. It returns none if there is no file.
func load(dir string) (saved, error) {
	if dir == "" {
		return saved{}, nil
	}
	path := filepath.Join(dir, savedFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return saved{}, nil
	}
	if err != nil {
		return saved{}, fmt.Errorf("agent: read assignments: %w", err)
	}
	var s saved
	if err := json.Unmarshal(data, &s); err != nil || s.Format != 1 {
		return saved{}, fmt.Errorf("agent: %s is damaged or has an unsupported format (%d): %w", path, s.Format, err)
	}
	if err := protocol.Complete(s.Assignments); err != nil {
		return saved{}, fmt.Errorf("agent: %s is damaged: %w", path, err)
	}
	return s, nil
}

// store writes the assignments atomically. Credentials and the data of secrets are never
// written to disk. The list of secrets is kept, so that the runner knows which ones are still
// to come.
func store(dir string, index uint64, assignments []protocol.Assignment) error {
	out := saved{Format: 1, Index: index, Assignments: make([]protocol.Assignment, len(assignments))}
	first := map[*swarm.ContainerSpec]protocol.Assignment{} // tasks that came in one message share their spec, see protocol.Complete
	for i, a := range assignments {
		spec := a.Task.Spec.ContainerSpec
		if f, found := first[spec]; found && spec != nil {
			out.Assignments[i] = a.Refer(f.Task.ID, a.Endpoint == f.Endpoint)
			continue
		}
		first[spec] = a
		a.RegistryAuth, a.Secrets = "", withoutData(a.Secrets)
		out.Assignments[i] = a
	}
	data, err := json.Marshal(out)
	if err != nil {
		return fmt.Errorf("agent: encode assignments: %w", err)
	}
	if err := durable.WriteFile(filepath.Join(dir, savedFile), data); err != nil {
		return fmt.Errorf("agent: save assignments: %w", err)
	}
	return nil
}

// withoutData returns the secrets without their data.
func withoutData(secrets []swarm.Secret) []swarm.Secret {
	var out []swarm.Secret
	for _, s := range secrets {
		s.Spec.Data = nil
		out = append(out, s)
	}
	return out
}

// save schedules a write of the assignments.
func (a *Agent) save() { tick.Wake(a.saves) }

func (a *Agent) runSaver(ctx context.Context) error {
	if a.cfg.StateDir == "" {
		<-ctx.Done()
		return ctx.Err()
	}
	for {
		select {
		case <-ctx.Done():
			a.write()
			return ctx.Err()
		case <-a.saves:
		}
		tasks := a.write()
		tick.Sleep(ctx, min(max(time.Duration(tasks)*savePausePerTask, minSavePause), maxSavePause))
	}
}

// write saves the assignments, and returns their number.
func (a *Agent) write() int {
	assignments, index := a.cluster.assignments()
	a.mu.Lock()
	for i := range assignments {
		if w := a.workers[assignments[i].Task.ID]; w != nil {
			assignments[i].Task.Status = w.current()
		}
	}
	a.mu.Unlock()
	if err := store(a.cfg.StateDir, index, assignments); err != nil {
		a.log.Error("cannot save assignments", "error", err)
	}
	return len(assignments)
}
