package runner

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/logs/kept"
)

// NoteService implements agent.Runner.
func (r *Runner) NoteService(id string, service swarm.Annotations) {
	if service.Name != "" {
		r.Kept.Note(logs.ServiceOf(id, service))
	}
}

func keptContainer(id string, labels map[string]string) kept.Container {
	o := logs.Origin{Service: labels[engine.LabelServiceName], Task: labels[engine.LabelTaskID], Hook: labels[label.PreStart] != ""}
	slot, _, _ := strings.Cut(strings.TrimPrefix(labels[engine.LabelTaskName], o.Service+"."), ".")
	if n, err := strconv.Atoi(slot); err == nil { // otherwise, it is the ID of the node
		o.Slot = n
	}
	return kept.Container{Origin: o, ID: id, ServiceID: labels[engine.LabelServiceID]}
}

// logEngine implements kept.Engine.
type logEngine struct{ r *Runner }

func (e logEngine) Logs(ctx context.Context, id string, o logs.Options, line func(logs.Line) error) error {
	return e.r.containerLogs(ctx, id, o, line)
}

func (e logEngine) Containers(ctx context.Context) (out []kept.Container, err error) {
	list, err := e.r.engine.TaskContainers(ctx, engine.TaskFilter())
	for _, c := range list {
		if c.Labels[label.OneOff] == "" {
			k := keptContainer(c.ID, c.Labels)
			k.Running = c.State != container.StateExited
			out = append(out, k)
		}
	}
	return out, err
}

func (e logEngine) Ended(ctx context.Context, id string) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	_, state, err := e.r.inspectContainer(ctx, id)
	if err != nil {
		return time.Time{}, err
	}
	return time.Parse(time.RFC3339Nano, state.FinishedAt)
}
