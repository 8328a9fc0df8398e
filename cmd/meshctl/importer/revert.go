package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// MovedServices returns the selected services that exist in both clusters. Revert and Finish operate on them.
func MovedServices(from, to Swarm, sel Selection) ([]Service, error) {
	moved := func(s Service) bool { return s.Strategy == Moved }
	services, err := newBuilder(from, to).services(sel, moved)
	return slices.DeleteFunc(services, func(s Service) bool { return !moved(s) }), err
}

// Revert removes the services from the new cluster and hands them back to the Docker swarm.
func (m Mover) Revert(ctx context.Context, services []Service) error {
	for _, s := range services {
		if was, err := stoppedState(s.Old); err != nil || was != nil {
			continue // startOld restarts it, and reports an invalid label
		}
		if err := m.waitRunning(ctx, m.From, s.Old.ID, min(1, wantedTasks(s.Old))); err != nil {
			return fmt.Errorf("service %s stays here, because it does not run in the Docker swarm: %w", s.Name(), err)
		}
	}
	return m.revert(ctx, services)
}

func wantedTasks(s swarm.Service) int {
	if s.ServiceStatus == nil {
		return 1
	}
	return int(s.ServiceStatus.DesiredTasks)
}

// revert removes services from the new cluster, then restarts those that the import stopped in the Docker swarm.
func (m Mover) revert(ctx context.Context, services []Service) error {
	m.drain(ctx, services)
	var errs error
	removed, remains := map[string]string{}, map[string]bool{}
	for _, s := range services {
		target, err := m.To.ServiceInspect(ctx, s.Name(), client.ServiceInspectOptions{})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			removed[s.Old.ID] = target.Service.ID
			_, err = m.To.ServiceRemove(ctx, target.Service.ID, client.ServiceRemoveOptions{})
		}
		if err != nil {
			remains[s.Old.ID] = true
			errs = errors.Join(errs, fmt.Errorf("remove service %s here: %w", s.Name(), err))
		}
	}
	for _, s := range services {
		if remains[s.Old.ID] {
			continue // otherwise both would write to its data
		}
		if err := m.startOld(ctx, s, removed[s.Old.ID]); err != nil {
			errs = errors.Join(errs, fmt.Errorf("service %s in the Docker swarm: %w", s.Name(), err))
		}
	}
	return errs
}

// stoppedByRevert reports whether a revert has stopped a service of the new cluster, but not removed it.
func stoppedByRevert(s swarm.Service) bool {
	_, has := s.Spec.Labels[stoppedLabel]
	return has
}

// interruptedRevert is the message for such a service.
const interruptedRevert = "an interrupted --revert has stopped it here; run that again"

// drainTime limits the wait in drain. A node that is down never reports that its tasks have stopped.
const drainTime = 15 * time.Second

// drain stops the new tasks of services with published ports. Stopping lets open connections end, whereas removing a service
// cuts them. The services are removed in any case, so errors are only logged.
func (m Mover) drain(ctx context.Context, services []Service) {
	ctx, cancel := context.WithTimeout(ctx, min(drainTime, m.Timeout/2))
	defer cancel()
	var stopping sync.WaitGroup
	errs := make([]error, len(services))
	for i, s := range services {
		if len(s.Old.Endpoint.Ports) > 0 {
			stopping.Go(func() { errs[i] = m.stopNew(ctx, s) })
		}
	}
	stopping.Wait()
	for i, err := range errs {
		if err != nil && !errdefs.IsNotFound(err) {
			m.Logf("%s: open connections may be cut: %v", services[i].Name(), err)
		}
	}
}

// stopNew stops the tasks of a service in the new cluster, and waits for that.
func (m Mover) stopNew(ctx context.Context, s Service) error {
	var id string
	err := update(ctx, m.To, s.Name(), func(now swarm.Service) (swarm.ServiceSpec, error) {
		id = now.ID
		return stoppedSpec(now.Spec, stopped{})
	})
	if err != nil {
		return err
	}
	return m.waitStopped(ctx, m.To, id)
}

// startOld restarts a service in the Docker swarm if an import stopped it. targetID is the ID of the service that was removed from the
// new cluster, or empty. Its tasks must stop first.
func (m Mover) startOld(ctx context.Context, s Service, targetID string) error {
	now, err := m.From.ServiceInspect(ctx, s.Old.ID, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	was, err := stoppedState(now.Service)
	if err != nil || was == nil {
		return err
	}
	if targetID != "" {
		if err := m.waitStopped(ctx, m.To, targetID); err != nil {
			return err
		}
	}
	if err := m.waitStopped(ctx, m.From, s.Old.ID); err != nil { // an interrupted import may not have waited
		return err
	}
	if err := update(ctx, m.From, s.Old.ID, func(now swarm.Service) (swarm.ServiceSpec, error) { return restored(now.Spec, was), nil }); err != nil {
		return err
	}
	if err := m.waitRunning(ctx, m.From, s.Old.ID, was.Running); err != nil {
		return err
	}
	m.Logf("%s: runs in the Docker swarm again", s.Name())
	return nil
}

// Finish removes services from the Docker swarm once they run in the new cluster. It first waits until all nodes know the new
// tasks, because a node that lags would still forward clients to the Docker swarm.
func (m Mover) Finish(ctx context.Context, services []Service) error {
	err := m.until(ctx, func(ctx context.Context) (bool, string, error) {
		lagging, err := m.LaggingNodes(ctx)
		return len(lagging) == 0, "not all nodes know the tasks here yet: " + strings.Join(lagging, ", "), err
	})
	if err != nil {
		return err
	}
	for _, s := range services {
		target, err := m.To.ServiceList(ctx, client.ServiceListOptions{Filters: client.Filters{}.Add("name", s.Name()), Status: true})
		if err != nil {
			return err
		}
		for _, h := range target.Items {
			if h.Spec.Name != s.Name() {
				continue // the filter matches prefixes
			}
			if stoppedByRevert(h) {
				return fmt.Errorf("%s stays in the Docker swarm: %s", s.Name(), interruptedRevert)
			}
			if h.ServiceStatus != nil && h.ServiceStatus.RunningTasks < h.ServiceStatus.DesiredTasks {
				return fmt.Errorf("%s stays in the Docker swarm: only %d of its %d tasks run here", s.Name(), h.ServiceStatus.RunningTasks, h.ServiceStatus.DesiredTasks)
			}
			if _, err := m.From.ServiceRemove(ctx, s.Old.ID, client.ServiceRemoveOptions{}); err != nil {
				return fmt.Errorf("remove service %s from the Docker swarm: %w", s.Name(), err)
			}
			m.Logf("%s: removed from the Docker swarm", s.Name())
		}
	}
	return nil
}
