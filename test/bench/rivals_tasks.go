package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/bench/table"
	"github.com/meshd/meshd/test/support/probe"
)

const (
	web     = "web" // the service that is updated and loses tasks
	webPort = 8080
	// one and many are sizes of services that are created and removed again.
	one, many = 1, 30
	// version is an environment variable of updated tasks.
	version = "VERSION=updated"
	// callEvery and callLimit are the interval and the time limit of calls during an update.
	callEvery = 50 * time.Millisecond
	callLimit = 5 * time.Second
)

// create measures the creation of a service with one task and of one with many.
func (r *rival) create(ctx context.Context, t *table.Table) error {
	for _, n := range []int{one, many} {
		if err := r.createOf(ctx, t, n); err != nil {
			return err
		}
		if err := r.remove(ctx, web); err != nil {
			return err
		}
	}
	return nil
}

func (r *rival) createWeb(ctx context.Context, t *table.Table) error {
	return r.createOf(ctx, t, r.tasks)
}

// createOf measures the time from the request until the API reports that all tasks run. Tasks restart without delay; the default is 5 s in both systems.
func (r *rival) createOf(ctx context.Context, t *table.Table, n int) error {
	spec := r.replicas(web, n)
	var none time.Duration
	spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: &none}
	spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: uint64(r.atOnce()), Monitor: time.Second}
	spec.EndpointSpec = r.endpoint(swarm.PortConfig{TargetPort: webPort, PublishedPort: webPort})
	before, err := spent(ctx, r.lab)
	if err != nil {
		return err
	}
	interval := relaxed
	if n == one {
		interval = precise
	}
	start := time.Now()
	if _, err := r.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec}); err != nil {
		return err
	}
	if err := r.allEvery(ctx, interval, n, func(swarm.Task) bool { return true }); err != nil {
		return fmt.Errorf("%d tasks: %w", n, err)
	}
	t.Add(created(n), r.name, time.Since(start).Seconds())
	after, err := spent(ctx, r.lab)
	if err != nil {
		return err
	}
	t.Add(spentFor(n), r.name, (after-before)/float64(n))
	return nil
}

// created returns the name of the row for services with that many tasks.
func created(tasks int) string {
	return fmt.Sprintf("create to all running, tasks: %d, s", tasks)
}

// spentFor returns the name of the row with the processor time of that many tasks.
func spentFor(tasks int) string { return fmt.Sprintf("processor time for each of %d tasks, ms", tasks) }

// all waits until exactly n tasks of web run and all of them satisfy wanted.
func (r *rival) all(ctx context.Context, n int, wanted func(swarm.Task) bool) error {
	return r.allEvery(ctx, relaxed, n, wanted)
}

// allEvery is like all, and asks at the given interval.
func (r *rival) allEvery(ctx context.Context, interval time.Duration, n int, wanted func(swarm.Task) bool) error {
	return waitEvery(ctx, interval, func(ctx context.Context) (bool, error) {
		running, err := runningTasks(ctx, r.api, web)
		return len(running) == n && !slices.ContainsFunc(running, func(t swarm.Task) bool { return !wanted(t) }), err
	})
}

// remove removes a service and waits until it has no containers.
func (r *rival) remove(ctx context.Context, service string) error {
	if _, err := r.api.ServiceRemove(ctx, service, client.ServiceRemoveOptions{}); err != nil {
		return err
	}
	return r.wait(ctx, func(ctx context.Context) (bool, error) {
		for _, node := range r.node {
			engine, err := r.lab.EngineClient(node)
			if err != nil {
				return false, err
			}
			defer engine.Close()
			label := make(client.Filters).Add("label", "com.docker.swarm.service.name="+service)
			list, err := engine.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: label})
			if err != nil || len(list.Items) > 0 {
				return false, err
			}
		}
		return true, nil
	})
}

// atOnce returns how many tasks an update replaces at a time, which is a fifth.
func (r *rival) atOnce() int { return max(1, r.tasks/5) }

// updated returns the name of the row for the update.
func (r *rival) updated() string {
	return fmt.Sprintf("rolling update, tasks: %d, %d at a time, s", r.tasks, r.atOnce())
}

// update replaces all tasks of web while clients call it by its name and through the routing mesh.
func (r *rival) update(ctx context.Context, t *table.Table) error {
	ways := map[string]probe.Spec{
		"by name": {Node: "node1", PID: r.caller.pid, Target: "http://" + at(web, webPort) + "/"},
	}
	if r.vips {
		ways["ingress"] = probe.Spec{Node: lab.Client, Target: "http://" + at(r.address["node1"], webPort) + "/"}
	}
	probes := map[string]*probe.Probe{}
	for name, spec := range ways {
		spec.Sample, spec.Every, spec.Timeout = r.sample, slowness.Stretch(callEvery), slowness.Stretch(callLimit)
		p, err := probe.Start(r.lab, spec)
		if err != nil {
			return err
		}
		defer func() { _ = p.Stop() }() // a second call has no effect
		probes[name] = p
	}
	time.Sleep(settle)
	begun := time.Now()
	if err := r.replaceAll(ctx); err != nil {
		return err
	}
	took := time.Since(begun)
	time.Sleep(settle)
	ended := time.Now()
	t.Add(r.updated(), r.name, took.Seconds())
	for name, p := range probes {
		if err := p.Stop(); err != nil {
			return err
		}
		calls, lost := p.Between(begun, ended), p.Failures(begun, ended)
		if len(calls) == 0 {
			return fmt.Errorf("no call %s during the update", name)
		}
		t.Add("calls lost during it, "+name+", %", r.name, 100*float64(len(lost))/float64(len(calls)))
	}
	return r.wait(ctx, func(ctx context.Context) (bool, error) { // the update monitors the last tasks for a while
		s, err := r.api.ServiceInspect(ctx, web, client.ServiceInspectOptions{})
		return err == nil && s.Service.UpdateStatus != nil && s.Service.UpdateStatus.State == swarm.UpdateStateCompleted, err
	})
}

// replaceAll updates web and waits until all its tasks are new.
func (r *rival) replaceAll(ctx context.Context) error {
	s, err := r.api.ServiceInspect(ctx, web, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	spec := s.Service.Spec
	spec.TaskTemplate.ContainerSpec.Env = []string{version}
	if _, err := r.api.ServiceUpdate(ctx, web, client.ServiceUpdateOptions{Version: s.Service.Version, Spec: spec}); err != nil {
		return err
	}
	return r.all(ctx, r.tasks, func(t swarm.Task) bool { return slices.Contains(t.Spec.ContainerSpec.Env, version) })
}

// containerReplaced is the name of the row of loseContainer.
const containerReplaced = "container killed to replaced, s"

// loseContainer kills one of web's containers and waits until it is replaced.
func (r *rival) loseContainer(ctx context.Context, t *table.Table) error {
	running, err := runningTasks(ctx, r.api, web)
	if err != nil {
		return err
	}
	victim := running[0]
	engine, err := r.lab.EngineClient(r.node[victim.NodeID])
	if err != nil {
		return err
	}
	defer engine.Close()
	begun := time.Now()
	if _, err := engine.ContainerKill(ctx, victim.Status.ContainerStatus.ContainerID, client.ContainerKillOptions{Signal: "KILL"}); err != nil {
		return err
	}
	if err := r.allEvery(ctx, precise, r.tasks, func(t swarm.Task) bool { return t.ID != victim.ID }); err != nil {
		return err
	}
	t.Add(containerReplaced, r.name, time.Since(begun).Seconds())
	return nil
}

// loseWorker cuts the power of the last node, waits until its tasks are replaced, and starts it again.
func (r *rival) loseWorker(ctx context.Context, t *table.Table) error {
	last := "node" + strconv.Itoa(len(r.address))
	begun := time.Now()
	if err := r.lab.Kill(ctx, last); err != nil {
		return err
	}
	if err := r.all(ctx, r.tasks, func(t swarm.Task) bool { return r.node[t.NodeID] != last }); err != nil {
		return err
	}
	t.Add("power cut of a worker to all tasks replaced, s", r.name, time.Since(begun).Seconds())
	if err := r.lab.Start(ctx, last); err != nil {
		return err
	}
	return r.whole(ctx)
}
