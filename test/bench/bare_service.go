package main

import (
	"context"
	"errors"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"
)

// rawAtOnce is how many containers are started through the engines at the same time.
const rawAtOnce = 8

// bareService does the work of a replicated service with the fewest calls of the engines, and without any swarm.
type bareService struct {
	engines  []*client.Client
	image    string
	networks []string
	slots    []string // IDs of containers
}

func newBareService(engines []*client.Client, replicas int, networks []string) *bareService {
	return &bareService{engines: engines, image: benchImage, networks: networks, slots: make([]string, replicas)}
}

func (s *bareService) engine(slot int) *client.Client { return s.engines[slot%len(s.engines)] }

// each calls do for all slots, for atOnce of them at a time.
func (s *bareService) each(atOnce int, do func(slot int) error) error {
	var g errgroup.Group
	g.SetLimit(atOnce)
	for slot := range s.slots {
		g.Go(func() error { return do(slot) })
	}
	return g.Wait()
}

// create puts a new container into a slot.
func (s *bareService) create(ctx context.Context, slot int) error {
	r, err := s.engine(slot).ContainerCreate(ctx, client.ContainerCreateOptions{
		Config:     &container.Config{Image: s.image, Labels: map[string]string{bareLabel: ""}},
		HostConfig: &container.HostConfig{NetworkMode: container.NetworkMode(s.networks[0])},
	})
	if err != nil {
		return err
	}
	s.slots[slot] = r.ID
	for _, name := range s.networks[1:] {
		if _, err := s.engine(slot).NetworkConnect(ctx, name, client.NetworkConnectOptions{Container: r.ID}); err != nil {
			return err
		}
	}
	return nil
}

func (s *bareService) run(ctx context.Context, slot int) error {
	_, err := s.engine(slot).ContainerStart(ctx, s.slots[slot], client.ContainerStartOptions{})
	return err
}

func (s *bareService) createAndRun(ctx context.Context, slot int) error {
	if err := s.create(ctx, slot); err != nil {
		return err
	}
	return s.run(ctx, slot)
}

func (s *bareService) start(ctx context.Context) error {
	return s.each(rawAtOnce, func(slot int) error { return s.createAndRun(ctx, slot) })
}

// update replaces all containers. Each new one is created while the old one stops.
func (s *bareService) update(ctx context.Context, atOnce int) error {
	return s.each(atOnce, func(slot int) error {
		old := s.slots[slot]
		var g errgroup.Group
		g.Go(func() error { return s.create(ctx, slot) })
		g.Go(func() error {
			_, err := s.engine(slot).ContainerStop(ctx, old, client.ContainerStopOptions{})
			return err
		})
		if err := g.Wait(); err != nil {
			return err
		}
		return s.run(ctx, slot)
	})
}

func (s *bareService) killAndReplace(ctx context.Context) error {
	if _, err := s.engine(0).ContainerKill(ctx, s.slots[0], client.ContainerKillOptions{Signal: "KILL"}); err != nil {
		return err
	}
	return s.createAndRun(ctx, 0)
}

// bareLabel marks the containers of a bareService.
const bareLabel = "bare"

// remove removes all containers, those that were replaced included.
func (s *bareService) remove(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(rawAtOnce)
	for _, e := range s.engines {
		list, err := e.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: make(client.Filters).Add("label", bareLabel)})
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		for _, c := range list.Items {
			g.Go(func() error {
				_, err := e.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{Force: true})
				return err
			})
		}
	}
	return g.Wait()
}
