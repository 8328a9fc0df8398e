package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
)

// memory returns the memory of the manager that uses most.
func (s *scenario) memory(context.Context) (string, error) {
	var rss, peak int64
	for _, m := range s.managers {
		u, err := m.used()
		if err != nil {
			return "", err
		}
		rss, peak = max(rss, u.rss), max(peak, u.peak)
	}
	return fmt.Sprintf("%d MiB (peak %d MiB)", rss>>20, peak>>20), nil
}

// idle returns the CPU usage of each manager while no user changes anything, and the rate of writes.
func (s *scenario) idle(ctx context.Context) (string, error) {
	before := make([]usage, len(s.managers))
	for i, m := range s.managers {
		var err error
		if before[i], err = m.used(); err != nil {
			return "", err
		}
	}
	began := time.Now()
	first, _ := s.managers[0].look() // the next look fails too
	tick.Sleep(ctx, s.rest)
	took := time.Since(began)
	last, err := s.managers[0].look()
	if err != nil {
		return "", err
	}
	each := make([]float64, len(s.managers))
	for i, m := range s.managers {
		u, err := m.used()
		if err != nil {
			return "", err
		}
		each[i] = 100 * (u.cpu - before[i].cpu).Seconds() / took.Seconds()
	}
	slices.Sort(each)
	return fmt.Sprintf("%.1f %% of a core, %.1f writes a second", each, float64(last.Index-first.Index)/took.Seconds()), nil
}

// configSize is the size of each config, which is close to the limit.
const configSize = 1e6

// storeConfigs creates configs and a task that uses them, and removes them again. It returns how much more memory a manager
// uses than before, in the end and at most.
func (s *scenario) storeConfigs(ctx context.Context) (string, error) {
	before := make([]usage, len(s.managers))
	for i, m := range s.managers {
		var err error
		if before[i], err = m.collect(ctx); err != nil {
			return "", err
		}
	}
	spec := serviceOf("configured", 1)
	for i := range s.configs {
		name, data := fmt.Sprint("config", i), make([]byte, configSize)
		rand.Read(data)
		err := patiently(ctx, func() error {
			r, err := s.api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: data}})
			spec.TaskTemplate.ContainerSpec.Configs = append(spec.TaskTemplate.ContainerSpec.Configs, &swarm.ConfigReference{
				ConfigID: r.ID, ConfigName: name, File: &swarm.ConfigReferenceFileTarget{Name: name, UID: "0", GID: "0", Mode: 0o400},
			})
			return err
		})
		if err != nil {
			return "", err
		}
	}
	if err := s.createService(ctx, spec); err != nil {
		return "", err
	}
	if err := s.agents.until(ctx, "the task with configs runs", func(a agentsState) bool { return a.Run == 1 }); err != nil {
		return "", err
	}
	var held, peak int64
	for i, m := range s.managers {
		most, err := m.used()
		if err != nil {
			return "", err
		}
		after, err := m.collect(ctx)
		if err != nil {
			return "", err
		}
		held, peak = max(held, after.rss-before[i].rss), max(peak, most.peak-before[i].rss)
	}
	if _, err := s.api.ServiceRemove(ctx, spec.Name, client.ServiceRemoveOptions{}); err != nil {
		return "", err
	}
	for _, c := range spec.TaskTemplate.ContainerSpec.Configs {
		if _, err := s.api.ConfigRemove(ctx, c.ConfigID, client.ConfigRemoveOptions{}); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d MB (at most %d MB)", held/1e6, peak/1e6), nil
}
