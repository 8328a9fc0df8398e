package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/stats"
	"github.com/meshd/meshd/test/bench/table"
)

// startsPerRound is the number of starts whose median is the value of a round, since a single one is short and noisy.
const startsPerRound = 5

// benchVolumeStart prints how long a task with a volume takes to start. With a base, the builds take turns, and it fails if this one is slower.
func benchVolumeStart(ctx context.Context, b *netBench) error {
	clusters, builds := map[string]*netBench{ourName: b, baseName: b.base}, []string{ourName}
	if b.base != nil {
		builds = append(builds, baseName)
	}
	t := table.New(baseName, ourName)
	for round := range b.rounds + 1 {
		for _, build := range builds {
			first, restart, err := volumeStarts(ctx, clusters[build].lab, round)
			if err != nil {
				return fmt.Errorf("%s, task with a volume: %w", build, err)
			}
			if round > 0 { // the first round fills the caches
				t.Add("first start with a new volume, s", build, stats.Median(first))
				t.Add("restart on that volume, s", build, stats.Median(restart))
			}
		}
		slices.Reverse(builds)
	}
	t.Print(os.Stdout, goalOf)
	return t.CompareBuilds(os.Stdout)
}

// volumeStarts returns the seconds that the starts of one round take.
func volumeStarts(ctx context.Context, l *lab.Lab, round int) (first, restart []float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, err := newCreator(ctx, l)
	first, restart = make([]float64, startsPerRound), make([]float64, startsPerRound)
	for i := 0; i < startsPerRound && err == nil; i++ {
		// Each build uses the same nodes, because a task on the leader may start sooner.
		first[i], restart[i], err = c.startTwice(ctx, fmt.Sprintf("data-%d-%d", round, i), fmt.Sprint("node", 1+i%len(c.engines)))
	}
	return first, restart, err
}

// startTwice creates a service with a volume of the same name, forces an update, and removes the service.
func (c *creator) startTwice(ctx context.Context, name, node string) (first, restart float64, err error) {
	spec := swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: benchImage, Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/data"}}},
			Placement:     &swarm.Placement{Constraints: []string{"node.hostname==" + node}},
		},
	}
	runs := func() (bool, error) {
		running, err := runningTasks(ctx, c.cluster, name)
		return len(running) == 1 && running[0].Spec.ForceUpdate == spec.TaskTemplate.ForceUpdate, err
	}
	began := time.Now()
	if _, err := c.cluster.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec}); err != nil {
		return 0, 0, err
	}
	if err := until(ctx, runs); err != nil {
		return 0, 0, err
	}
	first = time.Since(began).Seconds()

	s, err := c.cluster.ServiceInspect(ctx, name, client.ServiceInspectOptions{})
	if err != nil {
		return 0, 0, err
	}
	spec.TaskTemplate.ForceUpdate++
	began = time.Now()
	if _, err := c.cluster.ServiceUpdate(ctx, name, client.ServiceUpdateOptions{Version: s.Service.Version, Spec: spec}); err != nil {
		return 0, 0, err
	}
	if err := until(ctx, runs); err != nil {
		return 0, 0, err
	}
	restart = time.Since(began).Seconds()

	if _, err := c.cluster.ServiceRemove(ctx, name, client.ServiceRemoveOptions{}); err != nil {
		return 0, 0, err
	}
	return first, restart, until(ctx, func() (bool, error) { return c.empty(ctx) })
}
