package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/table"
)

const benchImage = "meshd/sample:latest"

// creator starts and removes containers, through meshd or through the engines.
type creator struct {
	lab     *lab.Lab
	cluster *client.Client
	engines []*client.Client
}

// benchCreate prints a table for each of the chosen figures.
func benchCreate(ctx context.Context, b *netBench) (err error) {
	for name := range strings.SplitSeq(cmp.Or(b.figures, "volume,replicas"), ",") { // the builds are compared while both clusters are new
		switch name {
		case "replicas":
			err = errors.Join(err, benchReplicas(ctx, b.lab, b.rounds))
		case "volume":
			err = errors.Join(err, benchVolumeStart(ctx, b))
		default:
			return fmt.Errorf("unknown figures %q: use replicas or volume", name)
		}
	}
	return err
}

// benchReplicas prints a table with a row for each number of replicas: the medians of both methods, and the median
// of the ratios. Each ratio is that of two measurements in the same round.
func benchReplicas(ctx context.Context, l *lab.Lab, rounds int) error {
	c, err := newCreator(ctx, l)
	if err != nil {
		return err
	}
	table.Head(os.Stdout, "replicas", "service create to all running, s", "engines' API, s", "ratio (median of pairs)",
		"processor time for each, ms", "engines' API, ms", "ratio")
	for _, n := range []int{1, 10, 30} {
		var ours, engines, oursSpent, enginesSpent []float64
		for round := range rounds + 1 {
			a, err := c.service(ctx, n)
			if err != nil {
				return fmt.Errorf("service of %d: %w", n, err)
			}
			b, err := c.raw(ctx, n, network.NetworkNone)
			if err != nil {
				return fmt.Errorf("%d containers: %w", n, err)
			}
			fmt.Fprintf(os.Stderr, "replicas %d round %d: meshd %.3f s, %.0f ms for each; engines %.3f s, %.0f ms\n", n, round, a.took, a.spent, b.took, b.spent)
			if round == 0 {
				continue // the first round fills the caches
			}
			ours, engines = append(ours, a.took), append(engines, b.took)
			oursSpent, enginesSpent = append(oursSpent, a.spent), append(enginesSpent, b.spent)
		}
		table.Row(os.Stdout, fmt.Sprint(n), table.Spread(ours), table.Spread(engines), table.Ratio(ours, engines),
			table.Spread(oursSpent), table.Spread(enginesSpent), table.Ratio(oursSpent, enginesSpent))
	}
	return nil
}

// effort is what it takes to start some containers.
type effort struct {
	took  float64 // in seconds
	spent float64 // processor time for each container in milliseconds
}

// measure returns the cost of n containers that start starts.
func (c *creator) measure(ctx context.Context, n int, start func() error) (effort, error) {
	before, err := spent(ctx, c.lab)
	if err != nil {
		return effort{}, err
	}
	began := time.Now()
	if err := start(); err != nil {
		return effort{}, err
	}
	took := time.Since(began).Seconds()
	after, err := spent(ctx, c.lab)
	return effort{took, (after - before) / float64(n)}, err
}

func newCreator(ctx context.Context, l *lab.Lab) (*creator, error) {
	engines, err := enginesOf(ctx, l)
	if err != nil {
		return nil, err
	}
	cluster, err := l.MeshdClient("node1")
	return &creator{lab: l, cluster: cluster, engines: engines}, err
}

// service returns the cost from the request until the API reports that all tasks run.
func (c *creator) service(ctx context.Context, n int) (effort, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	replicas := uint64(n)
	var id string
	all, err := c.measure(ctx, n, func() error {
		r, err := c.cluster.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: "bench"},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: benchImage}},
			Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		}})
		if err != nil {
			return err
		}
		id = r.ID
		return until(ctx, func() (bool, error) {
			running, err := runningTasks(ctx, c.cluster, "bench")
			return len(running) == n, err
		})
	})
	if err != nil {
		return effort{}, err
	}
	if _, err := c.cluster.ServiceRemove(ctx, id, client.ServiceRemoveOptions{}); err != nil {
		return effort{}, err
	}
	return all, until(ctx, func() (bool, error) { return c.empty(ctx) })
}

// runningTasks returns the tasks of a service that run and are not to be stopped.
func runningTasks(ctx context.Context, api *client.Client, service string) (running []swarm.Task, err error) {
	r, err := api.TaskList(ctx, client.TaskListOptions{Filters: make(client.Filters).Add("service", service).Add("desired-state", "running")})
	for _, t := range r.Items {
		if t.Status.State == swarm.TaskStateRunning {
			running = append(running, t)
		}
	}
	return running, err
}

// empty reports whether the engines have no containers.
func (c *creator) empty(ctx context.Context) (bool, error) {
	for _, e := range c.engines {
		r, err := e.ContainerList(ctx, client.ContainerListOptions{All: true})
		if err != nil || len(r.Items) > 0 {
			return false, err
		}
	}
	return true, nil
}

// raw returns the cost of n containers on networks of the engines, distributed over the engines.
func (c *creator) raw(ctx context.Context, n int, networks ...string) (effort, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s := newBareService(c.engines, n, networks)
	all, err := c.measure(ctx, n, func() error { return s.start(ctx) })
	if err != nil {
		return effort{}, err
	}
	return all, s.remove(ctx)
}
