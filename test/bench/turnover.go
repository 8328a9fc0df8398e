package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/table"
	"github.com/meshd/meshd/test/support/probe"
)

const (
	// turnoverTasks is the service's usual number of tasks, and turnoverLeast the number after it is scaled down.
	turnoverTasks, turnoverLeast = 6, 1
	// answerLimit is long, because a call is lost only if no answer comes. On a busy machine one may take seconds.
	answerLimit = 20 * time.Second
)

// benchTurnover counts the calls by host name that fail while a service changes repeatedly, with Traefik on Docker Swarm and with meshd. Both
// have a proxy on node1, and use their default settings.
func benchTurnover(ctx context.Context, ours *netBench) error {
	ours.tasks = turnoverTasks
	theirs, err := ours.swarmLab(ctx, len(ours.address))
	if err != nil {
		return err
	}
	t := table.New("Traefik on Docker Swarm", "meshd")
	for i, b := range []*netBench{theirs, ours} {
		r := &rival{netBench: b, name: t.Columns[i]}
		host := r.address["node1"]
		labels := map[string]string{"mesh.http.host": host, "mesh.http.tls": "off"}
		if err := errors.Join(r.whole(ctx), r.onNetwork(ctx, "bench")); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		if r.netBench == theirs {
			labels = map[string]string{
				"traefik.enable": "true", "traefik.http.routers.web.rule": "Host(`" + host + "`)", "traefik.http.services.web.loadbalancer.server.port": strconv.Itoa(webPort),
			}
			if err := r.startTraefik(ctx, ours.traefik); err != nil {
				return err
			}
		}
		if err := r.turnover(ctx, t, labels); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
	}
	t.Print(os.Stdout, goalOf)
	return nil
}

// startTraefik runs Traefik on the manager, where it reads the tasks from the engine's API.
func (r *rival) startTraefik(ctx context.Context, program string) error {
	program, err := filepath.Abs(program)
	if err != nil {
		return err
	}
	const socket = "/var/run/docker.sock"
	spec := r.replicas("traefik", 1, "--providers.swarm.endpoint=unix://"+socket, "--providers.swarm.exposedbydefault=false", "--providers.swarm.network=bench", "--entrypoints.web.address=:80")
	c := spec.TaskTemplate.ContainerSpec
	c.Command = []string{"/traefik"}
	const loader = "/lib64/ld-linux-x86-64.so.2" // all that some builds of it need
	for source, target := range map[string]string{program: c.Command[0], loader: loader, socket: socket} {
		c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: target != socket})
	}
	spec.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR, Ports: []swarm.PortConfig{
		{Protocol: "tcp", TargetPort: 80, PublishedPort: 80, PublishMode: swarm.PortConfigPublishModeHost},
	}}
	_, err = r.start(ctx, spec, "node1")
	return err
}

// turnover changes the service under calls over all kinds of connections.
func (r *rival) turnover(ctx context.Context, t *table.Table, labels map[string]string) error {
	spec := r.replicas(web, r.tasks)
	spec.Labels = labels
	spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 2, Monitor: time.Second}
	spec.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR}
	if _, err := r.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec}); err != nil {
		return err
	}
	if err := r.all(ctx, r.tasks, func(swarm.Task) bool { return true }); err != nil {
		return err
	}
	site := r.address["node1"] + ":80"
	kinds := []struct {
		name string
		probe.Spec
	}{
		{"new connections", probe.Spec{Target: "http://" + site + "/"}},
		{"kept connections", probe.Spec{Target: "http://" + site + "/", Hold: 8}},
		{"HTTP/2", probe.Spec{Target: "h2c://" + site + "/"}},
		{"WebSocket", probe.Spec{Target: "ws://" + site}},
	}
	var probes []*probe.Probe
	for _, k := range kinds {
		k.Node, k.Sample, k.Every, k.Timeout = lab.Client, r.sample, callEvery, answerLimit
		p, err := probe.Start(r.lab, k.Spec)
		if err != nil {
			return err
		}
		defer func() { _ = p.Stop() }() // a second call has no effect
		probes = append(probes, p)
	}
	if err := r.answered(ctx, probes); err != nil {
		return err
	}
	parts := []struct {
		name        string
		times       int
		do          func(context.Context) error
		begun, done time.Time
	}{
		{name: fmt.Sprintf("%d rolling updates", r.updates), times: r.updates, do: r.renew},
		{name: fmt.Sprintf("%d scale-downs", r.scaleDowns), times: r.scaleDowns, do: r.breathe},
		{name: "a drained node", times: 1, do: r.drain},
	}
	for i := range parts {
		part := &parts[i]
		part.begun = time.Now()
		for range part.times {
			if err := part.do(ctx); err != nil {
				return fmt.Errorf("%s: %w", part.name, err)
			}
		}
		time.Sleep(settle)
		part.done = time.Now()
	}
	for i, p := range probes {
		if err := p.Stop(); err != nil { // waits for calls in progress
			return err
		}
		for _, part := range parts {
			calls, lost := p.Between(part.begun, part.done), p.Failures(part.begun, part.done)
			if len(calls) == 0 {
				return fmt.Errorf("%s: no calls over %s", part.name, kinds[i].name)
			}
			t.Add(fmt.Sprintf("%s: calls lost over %s, %%", part.name, kinds[i].name), r.name, 100*float64(len(lost))/float64(len(calls)))
		}
	}
	return nil
}

// answered waits until each client has had no failure for a while.
func (r *rival) answered(ctx context.Context, probes []*probe.Probe) error {
	return r.wait(ctx, func(context.Context) (bool, error) {
		now := time.Now()
		for _, p := range probes {
			if len(p.Between(now.Add(-settle), now)) == 0 || len(p.Failures(now.Add(-settle), now)) > 0 {
				return false, nil
			}
		}
		return true, nil
	})
}

// change updates the service and waits until it has n tasks that are wanted.
func (r *rival) change(ctx context.Context, n int, change func(*swarm.ServiceSpec), wanted func(swarm.Task) bool) error {
	s, err := r.api.ServiceInspect(ctx, web, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	change(&s.Service.Spec)
	if _, err := r.api.ServiceUpdate(ctx, web, client.ServiceUpdateOptions{Version: s.Service.Version, Spec: s.Service.Spec}); err != nil {
		return err
	}
	return r.all(ctx, n, wanted)
}

// renew replaces all tasks.
func (r *rival) renew(ctx context.Context) error {
	var next uint64
	return r.change(ctx, r.tasks, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ForceUpdate++
		next = s.TaskTemplate.ForceUpdate
	}, func(t swarm.Task) bool { return t.Spec.ForceUpdate == next })
}

// breathe removes most tasks, and adds others.
func (r *rival) breathe(ctx context.Context) error {
	for _, n := range []int{turnoverLeast, r.tasks} {
		count := uint64(n)
		if err := r.change(ctx, n, func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = &count }, func(swarm.Task) bool { return true }); err != nil {
			return err
		}
	}
	return nil
}

// drain moves the tasks of node2 to others.
func (r *rival) drain(ctx context.Context) error {
	for _, availability := range []swarm.NodeAvailability{swarm.NodeAvailabilityDrain, swarm.NodeAvailabilityActive} {
		for id, name := range r.node {
			if name != "node2" {
				continue
			}
			n, err := r.api.NodeInspect(ctx, id, client.NodeInspectOptions{})
			if err != nil {
				return err
			}
			n.Node.Spec.Availability = availability
			if _, err := r.api.NodeUpdate(ctx, id, client.NodeUpdateOptions{Version: n.Node.Version, Spec: n.Node.Spec}); err != nil {
				return err
			}
		}
		drained := func(t swarm.Task) bool {
			return availability == swarm.NodeAvailabilityActive || r.node[t.NodeID] != "node2"
		}
		if err := r.all(ctx, r.tasks, drained); err != nil {
			return err
		}
	}
	return nil
}
