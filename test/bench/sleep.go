package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/bench/table"
)

const (
	withoutLabels, withLabels = "without", "with sleep and scale"
	sleepers                  = 200
	// taskNode is a worker, so that a wake takes the way to the leader and back.
	taskNode = "node2"
)

// sleepBench measures services that sleep and scale.
type sleepBench struct {
	script
	table *table.Table
}

// benchSleep prints a table with the chosen figures.
func benchSleep(ctx context.Context, n *netBench) error {
	n.modes = netModes()
	b := &sleepBench{script{netBench: n}, table.New(withoutLabels, withLabels)}
	defer b.table.Print(os.Stdout, goalOf)
	return b.measureFigures(ctx, "wake,step,awake,idle", map[string]func(context.Context){
		"wake": b.wakes, "step": b.loadSteps, "awake": b.awake, "idle": b.idle,
	})
}

// note adds the result of a measurement to the table.
func (b *sleepBench) note(row, column string, measure func() (float64, error)) {
	b.step(func() error {
		value, err := measure()
		if err == nil {
			b.table.Add(row, column, value)
		}
		return err
	})
}

// create returns when a new service runs on taskNode. flags are separated by spaces.
func (b *sleepBench) create(ctx context.Context, name, flags string, args ...string) {
	common := "service create --no-resolve-image --update-monitor=1ms --constraint=node.hostname==" + taskNode + " --name=" + name
	b.meshctl(ctx, slices.Concat(strings.Fields(common), strings.Fields(flags), args)...)
}

// awaitSleep waits until n tasks sleep, and none runs.
func (b *sleepBench) awaitSleep(ctx context.Context, n int) {
	b.step(func() error {
		return waitEvery(ctx, time.Second/2, func(ctx context.Context) (bool, error) {
			tasks, err := b.api.TaskList(ctx, client.TaskListOptions{})
			runs := slices.ContainsFunc(tasks.Items, func(t swarm.Task) bool { return t.Status.State == swarm.TaskStateRunning })
			return !runs && len(slices.DeleteFunc(tasks.Items, func(t swarm.Task) bool { return t.Status.Message != report.Sleeping })) == n, err
		})
	})
}

// idle compares the daemons of a cluster without services to the same ones with many that sleep. It has one round.
func (b *sleepBench) idle(ctx context.Context) {
	b.meshctl(ctx, "network", "create", "--driver=overlay", "--subnet=10.99.0.0/22", "idle")
	b.noteIdle(withoutLabels)
	for i := range sleepers {
		b.step(func() error {
			_, err := b.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: swarm.ServiceSpec{
				Annotations:  swarm.Annotations{Name: fmt.Sprint("idle", i), Labels: map[string]string{"mesh.idle": "1s"}},
				TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: benchImage}, Networks: []swarm.NetworkAttachmentConfig{{Target: "idle"}}},
				UpdateConfig: &swarm.UpdateConfig{Monitor: time.Millisecond},
			}})
			return err
		})
	}
	b.awaitSleep(ctx, sleepers)
	time.Sleep(150 * time.Second) // an idle Go program collects the garbage of the starts only after two minutes
	b.noteIdle(withLabels)
	b.on(ctx, "node1", "sh", "-c", "docker service rm $(docker service ls --quiet)")
}

func (b *sleepBench) noteIdle(column string) {
	b.step(func() error {
		cluster := []*rival{{netBench: b.netBench, daemons: []string{lab.Meshd, lab.Engine, "containerd"}}}
		time.Sleep(settle)
		before, err := useOf(cluster)
		if err != nil {
			return err
		}
		time.Sleep(idleTime)
		after, err := useOf(cluster)
		for _, role := range []string{"manager", "worker"} {
			for _, name := range cluster[0].daemons {
				k, row := daemon{role: role, name: name}, fmt.Sprintf("%d sleeping services, %s: %s's ", sleepers, role, name)
				b.table.Add(row+"memory without files, MiB", column, after[k].anonymous)
				b.table.Add(row+"CPU, % of a core", column, 100*(after[k].cpu-before[k].cpu)/idleTime.Seconds())
			}
		}
		return err
	})
}
