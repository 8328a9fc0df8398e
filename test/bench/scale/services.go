package main

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/tick"
)

// createAtOnce is how many services are created at the same time.
const createAtOnce = 8

// create creates the services through the API and waits until their tasks run. The time counts from the first service.
func (s *scenario) create(ctx context.Context) (string, error) {
	networks := make([]string, s.networks)
	for i := range networks {
		name := fmt.Sprint("net", i)
		err := patiently(ctx, func() error {
			_, err := s.api.NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay"})
			return err
		})
		if err != nil {
			return "", err
		}
		networks[i] = name
	}
	began, cpu, allocated := time.Now(), s.cpu(), s.allocatedMB()
	var g errgroup.Group
	g.SetLimit(createAtOnce)
	for i := range s.services {
		g.Go(func() error {
			spec := serviceOf(fmt.Sprint("svc", i), s.replicas)
			if len(networks) > 0 {
				spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: networks[i%len(networks)]}}
			}
			return s.createService(ctx, spec)
		})
	}
	if s.large > 0 {
		g.Go(func() error { return s.createService(ctx, s.largeService()) })
	}
	if err := g.Wait(); err != nil {
		return "", err
	}
	created := time.Since(began)
	if err := s.settled(ctx); err != nil {
		return "", err
	}
	tasks := float64(s.tasks())
	return fmt.Sprintf("%s (services created: %s); for each task, the managers took %.2f ms and allocated %.0f kB", seconds(time.Since(began)), seconds(created),
		1e3*(s.cpu()-cpu).Seconds()/tasks, 1e3*float64(s.allocatedMB()-allocated)/tasks), nil
}

func (s *scenario) createService(ctx context.Context, spec swarm.ServiceSpec) error {
	return patiently(ctx, func() error {
		_, err := s.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec})
		if errdefs.IsConflict(err) || errdefs.IsAlreadyExists(err) {
			return nil // an earlier attempt succeeded although it returned an error
		}
		return err
	})
}

// patiently repeats do while it fails because the cluster has no leader, which happens
// on a busy machine.
func patiently(ctx context.Context, do func() error) error {
	for {
		err := do()
		if !errdefs.IsUnavailable(err) || ctx.Err() != nil {
			return err
		}
		tick.Sleep(ctx, again)
	}
}

const largeName = "large"

func (s *scenario) largeService() swarm.ServiceSpec {
	spec := serviceOf(largeName, s.large)
	spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: s.parallelism, Monitor: time.Second, FailureAction: swarm.UpdateFailureActionPause}
	return spec
}

func serviceOf(name string, replicas int) swarm.ServiceSpec {
	n := uint64(replicas)
	return swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		Mode:        swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &n}},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: "registry.example/app:1", Env: []string{"A=1", "B=2"}},
			Resources:     &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e6, MemoryBytes: 4 << 20}},
		},
	}
}

// update performs a rolling update of the large service.
func (s *scenario) update(ctx context.Context) (string, error) {
	began := time.Now()
	err := patiently(ctx, func() error {
		r, err := s.api.ServiceInspect(ctx, largeName, client.ServiceInspectOptions{})
		if err != nil {
			return err
		}
		spec := r.Service.Spec
		spec.TaskTemplate.ContainerSpec.Image = "registry.example/app:2"
		_, err = s.api.ServiceUpdate(ctx, r.Service.ID, client.ServiceUpdateOptions{Version: r.Service.Version, Spec: spec})
		return err
	})
	if err != nil {
		return "", err
	}
	for {
		var u *swarm.UpdateStatus
		err := patiently(ctx, func() error {
			r, err := s.api.ServiceInspect(ctx, largeName, client.ServiceInspectOptions{})
			u = r.Service.UpdateStatus
			return err
		})
		if err != nil {
			return "", err
		}
		switch {
		case u == nil || u.State == swarm.UpdateStateUpdating:
		case u.State == swarm.UpdateStateCompleted:
			took := time.Since(began)
			return seconds(took), s.settled(ctx)
		default:
			return "", fmt.Errorf("the update is %s: %s", u.State, u.Message)
		}
		tick.Sleep(ctx, again)
	}
}
