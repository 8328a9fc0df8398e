package projects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// StartOptions says how Start gives services new tasks.
type StartOptions struct {
	// Restart says that they do not wait for their dependencies.
	Restart bool
	// Files may be nil.
	Files *Files
}

// Files gives services the current content of their mounted files.
type Files struct {
	Refresh func(context.Context, *swarm.ServiceSpec) error
	// Unsent is report.DraftRequest.Unsent.
	Unsent []string
}

// Restartable returns services without those that never had replicas, and those that run to completion and are neither named nor stopped.
func (s Stack) Restartable(services []swarm.Service, names []string) []swarm.Service {
	return slices.DeleteFunc(slices.Clone(services), func(o swarm.Service) bool {
		idle := o.Spec.Mode.Replicated != nil && elastic.Replicas(&o.Spec) == 0
		return !stopped.Is(&o.Spec) && (idle || completes(o) && !slices.Contains(names, s.short(o)))
	})
}

// WithDependencies returns services and all that they depend on.
func (s Stack) WithDependencies(ctx context.Context, services []swarm.Service) ([]swarm.Service, error) {
	all, err := s.Services(ctx)
	for range all { // no chain is longer
		for _, o := range all {
			if !has(services, o) && s.needs(services, o) {
				services = append(services, o)
			}
		}
	}
	return services, err
}

func has(services []swarm.Service, service swarm.Service) bool {
	return slices.ContainsFunc(services, func(o swarm.Service) bool { return o.ID == service.ID })
}

// held reports whether the newest version of a service waits for a dependency or a hook.
func held(o swarm.Service) bool {
	return reasons.UpdateFromText(o.UpdateStatus).Held
}

// Start gives services new tasks, and returns when these serve.
func (s Stack) Start(ctx context.Context, services []swarm.Service, o StartOptions) error {
	var sent []swarm.Service
	send := func(ctx context.Context) error {
		for left := slices.Clone(services); len(left) > 0; { // dependencies come first, because nobody waits for one without replicas
			i := max(0, slices.IndexFunc(left, func(a swarm.Service) bool {
				return !slices.ContainsFunc(left, func(b swarm.Service) bool { return s.needs([]swarm.Service{a}, b) })
			}))
			next, err := s.update(ctx, left[i].ID, func(service *swarm.Service) error { return o.apply(ctx, service) })
			if err != nil {
				return fmt.Errorf("service %s: %w", left[i].Spec.Name, err)
			}
			sent, left = append(sent, next), slices.Delete(left, i, i+1)
		}
		return nil
	}
	var err error
	if o.Files == nil {
		err = send(ctx)
	} else { // new data alone would replace the tasks a second time
		var done report.Commit
		done, err = stacks.Deploy(ctx, s.CLI.Client(), report.DraftRequest{Name: s.Name, Unsent: o.Files.Unsent}, send)
		stacks.PrintWarnings(s.CLI, done.Warnings)
	}
	if err != nil {
		return err
	}
	return s.awaitStart(ctx, sent)
}

func (o StartOptions) apply(ctx context.Context, service *swarm.Service) error {
	spec := &service.Spec
	stopped.Clear(spec)
	spec.TaskTemplate.ForceUpdate++
	// A restart must not release a version that waits for its migration.
	unfinished := held(*service) || service.UpdateStatus != nil && service.UpdateStatus.State == swarm.UpdateStatePaused
	if o.Restart && !unfinished && label.InProject(spec.TaskTemplate.ContainerSpec) {
		spec.Labels[label.Restarted] = fmt.Sprint(spec.TaskTemplate.ForceUpdate)
	}
	if o.Files == nil {
		return nil
	}
	return o.Files.Refresh(ctx, spec)
}

// startTime is how long new tasks must serve. A program that rejects an edited file usually exits within it.
const startTime = 2 * time.Second

var errStarted = errors.New("started")

// awaitStart reports failures as a deploy does, but monitors tasks only for startTime, and accepts those that serve unhealthy.
func (s Stack) awaitStart(ctx context.Context, services []swarm.Service) error {
	var polling sync.WaitGroup
	defer polling.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	polling.Go(func() {
		for since := time.Now(); tick.Sleep(ctx, taskPoll); {
			if tasks, err := s.replicas(ctx); err != nil || slices.ContainsFunc(services, func(o swarm.Service) bool { return !started(o, tasks[o.ID]) }) {
				since = time.Now()
			} else if time.Since(since) > startTime {
				cancel(errStarted)
			}
		}
	})
	var changes []rollout.Change
	for _, o := range services {
		changes = append(changes, rollout.Change{ID: o.ID, Name: o.Spec.Name})
	}
	show := func(line string) { fmt.Fprintln(s.CLI.Err(), terminal.Printable(line)) }
	err := rollout.Waiter{API: s.CLI.Client(), Progress: show, Warn: func(line string) { show("Warning: " + line) }}.Wait(ctx, changes)
	if errors.As(err, new(rollout.UnhealthyError)) {
		tick.Sleep(ctx, 5*startTime)
	}
	if !errors.Is(context.Cause(ctx), errStarted) {
		return err
	}
	for _, o := range services {
		show("Service " + o.Spec.Name + " started")
	}
	return nil
}

// started reports whether all replicas of a service are new and serve.
func started(o swarm.Service, tasks []swarm.Task) bool {
	n := 0
	for _, t := range tasks {
		if t.Spec.ForceUpdate == o.Spec.TaskTemplate.ForceUpdate && t.DesiredState == swarm.TaskStateRunning &&
			tasklife.Serves(&store.Task{Task: t}) {
			n++
		} else if t.Status.State == swarm.TaskStateRunning {
			return false
		}
	}
	rollsBack := o.Spec.UpdateConfig != nil && o.Spec.UpdateConfig.FailureAction == swarm.UpdateFailureActionRollback
	return !rollsBack && !completes(o) && o.Spec.Mode.Replicated != nil && n >= elastic.Replicas(&o.Spec)
}
