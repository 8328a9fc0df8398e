package main

import (
	"context"
	"errors"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// swarmPair is two containers on an overlay network of Docker Swarm, on two nodes.
type swarmPair struct {
	pair
	lab *lab.Lab
}

// besideSwarm starts a swarmPair. Virtual addresses of Docker Swarm are not measured, because they need IPVS, which not every kernel has.
func besideSwarm(ctx context.Context, o options) (p swarmPair, err error) {
	b, err := o.swarmLab(ctx, 2)
	if err != nil {
		return p, err
	}
	p.lab = b.lab
	engines, err := enginesOf(ctx, p.lab)
	if err != nil {
		return p, err
	}
	host := &container.HostConfig{NetworkMode: "theirs"}
	_, err = engines[0].NetworkCreate(ctx, "theirs", client.NetworkCreateOptions{Driver: "overlay", Scope: "swarm", Attachable: true})
	if err == nil {
		p.far, err = runOn(ctx, p.lab, "node2", host)
	}
	if err == nil {
		p.caller, err = runOn(ctx, p.lab, "node1", host)
	}
	return p, err
}

// enginesOf returns clients for the engines of all nodes.
func enginesOf(ctx context.Context, l *lab.Lab) ([]*client.Client, error) {
	nodes, err := l.Ls(ctx)
	if err != nil {
		return nil, err
	}
	var engines []*client.Client
	for _, n := range nodes {
		e, err := l.EngineClient(n.Name)
		if err != nil {
			return nil, err
		}
		engines = append(engines, e)
	}
	return engines, nil
}

// runOn starts a server in a plain container.
func runOn(ctx context.Context, l *lab.Lab, node string, host *container.HostConfig) (instance, error) {
	engine, err := l.EngineClient(node)
	if err != nil {
		return instance{}, err
	}
	config := &container.Config{Image: benchImage, Cmd: []string{"sample", "bench-serve"}, ExposedPorts: network.PortSet{}}
	for port := range host.PortBindings {
		config.ExposedPorts[port] = struct{}{}
	}
	created, err := engine.ContainerCreate(ctx, client.ContainerCreateOptions{Config: config, HostConfig: host})
	if err != nil {
		return instance{}, err
	}
	// A worker receives the network from the managers when the first container needs it, which takes a moment.
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var last error
	err = until(limited, func() (bool, error) {
		_, last = engine.ContainerStart(limited, created.ID, client.ContainerStartOptions{})
		return last == nil, nil
	})
	if err != nil {
		return instance{}, errors.Join(err, last)
	}
	c, err := engine.ContainerInspect(ctx, created.ID, client.ContainerInspectOptions{})
	if err != nil {
		return instance{}, err
	}
	addr := c.Container.NetworkSettings.Networks[string(host.NetworkMode)].IPAddress
	netns, err := containerNetns(ctx, l, node, c.Container.State.Pid)
	return instance{addr: addr.String(), pid: c.Container.State.Pid, netns: netns}, err
}
