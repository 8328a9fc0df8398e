package main

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
)

// These steps each add services with a feature that works in the background, and measure the idle managers.

// withVolumes gives each node a task with a volume.
func (s *scenario) withVolumes(ctx context.Context) (string, error) {
	spec := serviceOf("data", s.nodes)
	spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data{{.Task.Slot}}", Target: "/data"}}
	return s.idleWith(ctx, []swarm.ServiceSpec{spec}, func(m managerState) bool { return m.Stamped == s.nodes })
}

// elastic returns the number of services that sleep, and of those that scale.
func (s *scenario) elastic() int { return max(s.nodes/10, 1) }

func (s *scenario) withSleep(ctx context.Context) (string, error) {
	specs := s.published("sleeps", map[string]string{label.Idle: "1s"})
	return s.idleWith(ctx, specs, func(m managerState) bool { return m.Asleep == len(specs) })
}

// withScaling adds services whose load calls for a second task.
func (s *scenario) withScaling(ctx context.Context) (string, error) {
	if _, err := fmt.Fprintln(s.agents.in, commandLoad); err != nil {
		return "", err
	}
	specs := s.published("scales", map[string]string{label.Scale: "1..2", label.ScaleTarget: "connections:1"})
	return s.idleWith(ctx, specs, func(m managerState) bool { return m.Run == s.tasks()+2*len(specs) })
}

func (s *scenario) published(name string, labels map[string]string) (specs []swarm.ServiceSpec) {
	for i := range s.elastic() {
		spec := serviceOf(fmt.Sprint(name, i), 1)
		spec.Labels, spec.EndpointSpec = labels, &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
		spec.UpdateConfig = &swarm.UpdateConfig{Monitor: time.Millisecond}
		specs = append(specs, spec)
	}
	return specs
}

// idleWith creates services, measures the managers once they are ready, and removes them.
func (s *scenario) idleWith(ctx context.Context, specs []swarm.ServiceSpec, ready func(managerState) bool) (string, error) {
	began := time.Now()
	for _, spec := range specs {
		if err := s.createService(ctx, spec); err != nil {
			return "", err
		}
	}
	if err := s.everywhere(ctx, "the services are ready", ready); err != nil {
		return "", err
	}
	took := time.Since(began)
	tick.Sleep(ctx, s.rest/2) // the nodes still get the changes
	figure, err := s.idle(ctx)
	if err != nil {
		return "", err
	}
	for _, spec := range specs {
		err := patiently(ctx, func() error {
			_, err := s.api.ServiceRemove(ctx, spec.Name, client.ServiceRemoveOptions{})
			return err
		})
		if err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%s (ready after %s)", figure, seconds(took)), s.settled(ctx)
}
