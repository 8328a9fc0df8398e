package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/bench/table"
	"github.com/meshd/meshd/test/support/probe"
)

const (
	// deployed begins the names of the rows with the whole time of a deploy.
	deployed = "finished build to all nodes serving"
	// stackService is the service of stackFile.
	stackService = "app_web"
	// deployCallEvery is the interval of calls during a deploy. It limits the precision.
	deployCallEvery = 20 * time.Millisecond
)

// stackFile has one task on each node. Its parameters are the image, the endpoint mode, and the update settings.
const stackFile = `version: "3.8"
services:
  web:
    image: %s
    networks: [bench]
    deploy:
      mode: global
      endpoint_mode: %s
      update_config: {monitor: 1s, %s}
networks:
  bench: {external: true}
`

// rollout is a choice of update settings.
type rollout struct {
	order       swarm.UpdateOrder
	parallelism int // 1, or 0 for all tasks
}

// rollouts returns Docker's default settings, and two quicker ones.
func rollouts() []rollout {
	return []rollout{{swarm.UpdateOrderStopFirst, 1}, {swarm.UpdateOrderStartFirst, 1}, {swarm.UpdateOrderStartFirst, 0}}
}

func (r rollout) String() string {
	return fmt.Sprintf("order: %s, parallelism: %d", r.order, r.parallelism)
}

func (r rollout) row(what, unit string) string { return fmt.Sprintf("%s, %v, %s", what, r, unit) }

// deployer builds versions of an image on the manager of a cluster, and deploys them with the docker client.
type deployer struct {
	*rival
	tag     string
	push    bool
	version int
}

// benchDeploy measures the time from a finished build until all nodes serve it. Docker Swarm gets the image through a registry. It is an error if meshd loses a call.
func benchDeploy(ctx context.Context, ours *netBench) error {
	// By default, the Docker swarm of a lab pulls no images.
	if err := os.Setenv("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "0"); err != nil {
		return err
	}
	theirs, err := ours.swarmLab(ctx, len(ours.address))
	if err != nil {
		return err
	}
	addr, stop, err := startRegistry(ctx, theirs.lab, ours.registry)
	if err != nil {
		return err
	}
	defer stop()
	deployers := []*deployer{
		{rival: &rival{netBench: ours, name: ourName}, tag: "app"},
		{rival: &rival{netBench: theirs, name: dockerSwarm}, tag: addr + "/app", push: true},
	}
	for _, d := range deployers {
		if err := d.prepare(ctx); err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
	}
	t := table.New(dockerSwarm, ourName)
	for round := range ours.rounds {
		for _, how := range rollouts() {
			for _, d := range deployers {
				if err := d.measure(ctx, t, how); err != nil {
					return fmt.Errorf("round %d, %s: %w", round+1, d.name, err)
				}
			}
		}
		slices.Reverse(deployers) // the first measurement may affect the second
	}
	t.Print(os.Stdout, goalOf)
	printEnginesAlone(os.Stdout, t)
	return nil
}

// prepare starts the container of the client, and deploys the first version, which brings the base to all nodes.
func (d *deployer) prepare(ctx context.Context) (err error) {
	d.vips = hasIPVS()
	if err := errors.Join(d.whole(ctx), d.onNetwork(ctx, "bench")); err != nil {
		return err
	}
	caller := d.replicas("caller", 1, "sleep")
	caller.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR}
	if d.caller, err = d.start(ctx, caller, "node1"); err != nil {
		return err
	}
	if err := errors.Join(d.build(ctx, benchImage, baseImage, baseSize), d.build(ctx, baseImage, d.tag, changeSize)); err != nil {
		return err
	}
	if err := d.submit(ctx, rollouts()[0]); err != nil {
		return err
	}
	return d.wait(ctx, func(ctx context.Context) (bool, error) {
		running, err := runningTasks(ctx, d.api, stackService)
		return len(running) == len(d.node), err
	})
}

// submit runs the commands that a user runs after a build.
func (d *deployer) submit(ctx context.Context, how rollout) error {
	if d.push {
		if err := d.docker(ctx, "", "push", d.tag); err != nil {
			return err
		}
	}
	return d.docker(ctx, fmt.Sprintf(stackFile, d.tag, d.endpoint(swarm.PortConfig{}).Mode, how), "stack", "deploy", "-c", "-", "app")
}

func (d *deployer) docker(ctx context.Context, input string, args ...string) error {
	cmd := exec.CommandContext(ctx, "docker", append([]string{"--host", d.api.DaemonHost()}, args...)...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("docker %s: %w: %s", args[0], err, out)
	}
	return nil
}

// measure builds and deploys the next version while a client calls the service by its name.
func (d *deployer) measure(ctx context.Context, t *table.Table, how rollout) error {
	if err := d.build(ctx, baseImage, d.tag, changeSize); err != nil {
		return err
	}
	p, err := probe.Start(d.lab, probe.Spec{
		Node: "node1", PID: d.caller.pid, Target: "http://" + at(stackService, webPort) + "/", Every: deployCallEvery, Timeout: callLimit,
	})
	if err != nil {
		return err
	}
	defer func() { _ = p.Stop() }() // a second call has no effect
	const warmUp = 50               // calls
	if err := d.wait(ctx, func(context.Context) (bool, error) { return len(p.Between(time.Time{}, time.Now())) >= warmUp, nil }); err != nil {
		return err
	}
	begun := time.Now()
	if err := d.submit(ctx, how); err != nil {
		return err
	}
	submitted := time.Since(begun)
	if err := errors.Join(d.awaitUpdate(ctx, begun), p.Stop()); err != nil {
		return err
	}
	calls, lost := p.Between(begun, time.Now()), p.Failures(begun, time.Now())
	if d.name == ourName && len(lost) > 0 {
		return fmt.Errorf("%d of %d calls were lost: %v", len(lost), len(calls), lost)
	}
	served, err := d.firstResponses(ctx, calls)
	if err != nil {
		return err
	}
	add := func(what, unit string, value float64) {
		t.Add(how.row(what, unit), d.name, value)
	}
	add(deployed, "s", served[len(served)-1].Sub(begun).Seconds())
	add("until the commands return", "s", submitted.Seconds())
	add("until the first node serves", "s", served[0].Sub(begun).Seconds())
	add("calls lost", "%", 100*float64(len(lost))/float64(len(calls)))
	if d.push && how.order == swarm.UpdateOrderStartFirst {
		return d.measureEngines(ctx, t, how)
	}
	return nil
}

// awaitUpdate waits until an update that began after a time is complete, and the old tasks have stopped.
func (d *deployer) awaitUpdate(ctx context.Context, after time.Time) error {
	const seldom = 250 * time.Millisecond // the times come from the client's calls
	return waitEvery(ctx, seldom, func(ctx context.Context) (bool, error) {
		s, err := d.api.ServiceInspect(ctx, stackService, client.ServiceInspectOptions{})
		status := s.Service.UpdateStatus
		if err != nil || status == nil || status.StartedAt == nil || status.StartedAt.Before(after) || status.State == swarm.UpdateStateUpdating {
			return false, err
		}
		if status.State != swarm.UpdateStateCompleted {
			return false, errors.New(status.Message)
		}
		tasks, err := d.api.TaskList(ctx, client.TaskListOptions{Filters: make(client.Filters).Add("service", stackService)})
		running := slices.DeleteFunc(tasks.Items, func(t swarm.Task) bool { return t.Status.State != swarm.TaskStateRunning })
		return len(running) == len(d.node), err
	})
}

// firstResponses returns when each node first responded from a container of the latest version, in ascending order.
func (d *deployer) firstResponses(ctx context.Context, calls []probe.Sample) (times []time.Time, err error) {
	for _, node := range d.node {
		id, err := d.latestContainer(ctx, node)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(calls, func(s probe.Sample) bool { return s.OK && s.What == id[:12] }) // the container's host name
		if i < 0 {
			return nil, fmt.Errorf("the new task on %s has answered no call", node)
		}
		times = append(times, calls[i].Start.Add(calls[i].Took))
	}
	slices.SortFunc(times, time.Time.Compare)
	return times, nil
}

// latestContainer returns the ID of a node's running container with the image that was built last.
func (d *deployer) latestContainer(ctx context.Context, node string) (string, error) {
	engine, err := d.lab.EngineClient(node)
	if err != nil {
		return "", err
	}
	defer engine.Close()
	list, err := engine.ContainerList(ctx, client.ContainerListOptions{Filters: make(client.Filters).Add("label", d.versionLabel())})
	if err != nil {
		return "", err
	}
	if len(list.Items) != 1 {
		return "", fmt.Errorf("%s runs %d containers of the new image, want 1", node, len(list.Items))
	}
	return list.Items[0].ID, nil
}
