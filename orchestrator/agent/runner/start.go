package runner

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
)

// Start implements agent.Runner.
func (r *Runner) Start(ctx context.Context, id string) (agent.Process, error) {
	process, err := r.start(ctx, id)
	return process, r.afterStart(ctx, id, err)
}

// AwaitHealthy implements agent.Runner.
func (r *Runner) AwaitHealthy(ctx context.Context, id string) (agent.Process, error) {
	for w := r.hub.watch(id, false); ; {
		ev, err := w.next(ctx)
		if err != nil {
			return agent.Process{}, err
		}
		if process, done, err := r.checkStarted(ctx, id, w, ev, true); done && !errors.Is(err, agent.ErrUnhealthy) {
			return process, r.afterStart(ctx, id, err)
		}
	}
}

// afterStart cleans up if a start has failed for good, and returns its error.
func (r *Runner) afterStart(ctx context.Context, id string, err error) error {
	if err != nil && ctx.Err() == nil && !errdefs.IsUnavailable(err) && !errors.Is(err, agent.ErrUnhealthy) {
		if err := r.storage.EndProcess(ctx, id); err != nil {
			return err
		}
		r.files.RemoveSecrets(r.taskOf(id))
	}
	if failed, ok := errors.AsType[*agent.ExitError](err); ok {
		failed.Exit = r.withFirstStart(id, failed.Exit)
	}
	return err
}

func (r *Runner) start(ctx context.Context, id string) (agent.Process, error) {
	w := r.hub.watch(id, false)
	if err := r.prepareData(ctx, id); err != nil {
		return agent.Process{}, err
	}
	if err := r.launch(ctx, id); err != nil {
		return agent.Process{}, err
	}
	serving := r.awaitServing(ctx, id)
	probing, stop := context.WithCancel(ctx)
	var probe sync.WaitGroup
	defer probe.Wait()
	defer stop()
	for ev, first := eventInspect, true; ; {
		process, done, err := r.checkStarted(ctx, id, w, ev, serving)
		if done {
			return process, err
		}
		if first && err == nil {
			first = false
			probe.Go(func() { r.probe(probing, id, w) })
		}
		if ev, err = w.next(ctx); err != nil {
			return agent.Process{}, err
		}
	}
}

// checkStarted inspects a container after its start. done is false while the health check has
// no result, or while the engine is unavailable.
func (r *Runner) checkStarted(ctx context.Context, id string, w *watch, ev event, serving bool) (process agent.Process, done bool, err error) {
	config, state, err := r.inspectContainer(ctx, id)
	switch {
	case ev == eventDied && (err != nil || state.Running):
		return process, true, agent.Exit{Code: w.exitCode()}.Err()
	case errdefs.IsUnavailable(err):
		return process, false, nil // the watch gets eventInspect when the engine is available again
	case err != nil:
		return process, true, err
	case !state.Running:
		return process, true, exitOf(state).Err()
	}
	process = agent.Process{PID: state.Pid, Exposed: slices.Sorted(maps.Keys(netns.TCPPorts(config)))}
	process.HasVolumes = config != nil && len(config.Volumes) > 0
	process.Checked = healthOf(config, state) != container.NoHealthcheck
	switch healthOf(config, state) {
	case container.Unhealthy:
		w.reportUnhealthy()
		return process, true, unhealthy(state)
	case healthUnknown:
		w.inspectLater()
		fallthrough
	case container.Starting:
		if ev != eventHealthy {
			return process, false, nil
		}
	case container.NoHealthcheck:
		if !serving {
			netns.AwaitListen(ctx, "/proc", state.Pid, config)
		}
	case container.Healthy:
	}
	if initializes(config, state) {
		for initializes(config, state) && tick.Sleep(ctx, 2*minProbePause) {
		}
		return r.checkStarted(ctx, id, w, ev, false) // it may have failed, or not listen yet
	}
	r.endFirstStart(id, state)
	return process, true, ctx.Err()
}

// launch starts the container. It is not canceled with ctx, because then it would be unknown
// whether the process runs.
func (r *Runner) launch(ctx context.Context, id string) error {
	if err := r.slots.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.slots.Release(1)
	long, cancel := context.WithTimeout(context.WithoutCancel(ctx), engine.Timeout)
	defer cancel()
	_, err := r.engine.API().ContainerStart(long, id, client.ContainerStartOptions{})
	if errdefs.IsNotFound(err) { // a network may have been removed
		r.networks.ForgetNetworks()
	}
	return engine.Classify(err)
}
