package projects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
)

// taskPoll is the pause between two looks at tasks that stop or start.
const taskPoll = 100 * time.Millisecond

// Stop stops services, each before those that it depends on, and returns when their containers have exited. seconds replaces their grace
// periods unless it is nil.
func (s Stack) Stop(ctx context.Context, services []swarm.Service, seconds *int) error {
	tasks, err := s.replicas(ctx)
	if err != nil {
		return err
	}
	left := slices.DeleteFunc(slices.Clone(services), func(o swarm.Service) bool { return completes(o) && atRest(o, tasks[o.ID]) })
	for _, o := range left {
		if o.Spec.Mode.Replicated == nil {
			return fmt.Errorf(`nothing was stopped, because %s is global or a job: name the other services, or use "meshctl compose down %[1]s"`, s.short(o))
		}
	}
	var failed error
	for len(left) > 0 {
		var now, later []swarm.Service
		for _, o := range left {
			if s.needs(left, o) {
				later = append(later, o)
			} else {
				now = append(now, o)
			}
		}
		if len(now) == 0 { // a cycle
			now, later = later, nil
		}
		for _, o := range now {
			if elastic.Replicas(&o.Spec) == 0 {
				continue
			}
			if _, err := s.update(ctx, o.ID, func(o *swarm.Service) error { stopped.Set(&o.Spec, seconds); return nil }); err != nil {
				return err
			}
		}
		for _, o := range now {
			failed = errors.Join(failed, s.awaitStop(ctx, o, seconds))
		}
		left = later
	}
	return failed
}

// StopWithin is like Stop, for services whose tasks end anyway. Those that Stop would refuse keep their grace periods.
func (s Stack) StopWithin(ctx context.Context, services []swarm.Service, seconds *int) error {
	return s.Stop(ctx, slices.DeleteFunc(slices.Clone(services), func(o swarm.Service) bool {
		if o.Spec.Mode.Replicated == nil {
			fmt.Fprintf(s.CLI.Err(), "Warning: --timeout does not apply to %s, which is global or a job\n", s.short(o))
		}
		return o.Spec.Mode.Replicated == nil
	}), seconds)
}

// needs reports whether one of services depends on other.
func (s Stack) needs(services []swarm.Service, other swarm.Service) bool {
	return slices.ContainsFunc(services, func(o swarm.Service) bool {
		return slices.ContainsFunc(order.Dependencies(&store.Service{Service: o}), func(d order.Dependency) bool {
			return d.Name == s.short(other) || d.Name == other.Spec.Name
		})
	})
}

func completes(o swarm.Service) bool { return o.JobStatus != nil || order.Once(&o.Spec) }

// atRest reports whether a service runs nothing, and will not do so by itself.
func atRest(o swarm.Service, tasks []swarm.Task) bool {
	due := func(t swarm.Task) bool { return live(t) || t.DesiredState == swarm.TaskStateRunning } // the leader may restart it
	return len(tasks) > 0 && !held(o) && !slices.ContainsFunc(tasks, due) && o.Spec.Labels[label.Schedule] == ""
}

// update changes a service, and returns it as it was sent.
func (s Stack) update(ctx context.Context, id string, change func(*swarm.Service) error) (swarm.Service, error) {
	found, err := s.CLI.Client().ServiceInspect(ctx, id, client.ServiceInspectOptions{})
	if err == nil {
		err = change(&found.Service)
	}
	if err == nil {
		_, err = s.CLI.Client().ServiceUpdate(ctx, id, client.ServiceUpdateOptions{Version: found.Service.Version, Spec: found.Service.Spec})
	}
	return found.Service, err
}

func (s Stack) awaitStop(ctx context.Context, o swarm.Service, seconds *int) error {
	patience := removalTimeout
	if grace := o.Spec.TaskTemplate.ContainerSpec.StopGracePeriod; seconds != nil {
		patience += time.Duration(*seconds) * time.Second
	} else if grace != nil {
		patience += *grace
	}
	for began := time.Now(); ctx.Err() == nil; tick.Sleep(ctx, taskPoll) {
		tasks, err := s.replicas(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(tasks[o.ID], func(t swarm.Task) bool { return live(t) && t.NodeID != "" })
		if i < 0 {
			fmt.Fprintf(s.CLI.Err(), "Service %s stopped\n", o.Spec.Name)
			return nil
		}
		switch n, err := s.CLI.Client().NodeInspect(ctx, tasks[o.ID][i].NodeID, client.NodeInspectOptions{}); {
		case err != nil:
			return err
		case n.Node.Status.State == swarm.NodeStateDown:
			return fmt.Errorf("service %s may still run on node %s, which is down; it stops when the node returns", o.Spec.Name, n.Node.Description.Hostname)
		case time.Since(began) > patience:
			return fmt.Errorf("node %s has not stopped service %s within %v", n.Node.Description.Hostname, o.Spec.Name, patience)
		}
	}
	return ctx.Err()
}

// AtRest returns those of services that are stopped or have ended.
func (s Stack) AtRest(ctx context.Context, services []swarm.Service) ([]swarm.Service, error) {
	tasks, err := s.replicas(ctx)
	return slices.DeleteFunc(slices.Clone(services), func(o swarm.Service) bool { return !stopped.Is(&o.Spec) && !atRest(o, tasks[o.ID]) }), err
}
