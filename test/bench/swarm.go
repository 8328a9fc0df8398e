package main

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// besideSwarm starts two containers on an overlay network of Docker Swarm, on two nodes, and returns the path between them. Virtual addresses
// of Docker Swarm are not measured, because they need IPVS, which not every kernel has. The caller must call end even after an error.
func (b *netBench) besideSwarm(ctx context.Context) (_ []way, end func() error, err error) {
	l, end, err := engineLab(ctx, 2, b.netOptions)
	if err != nil {
		return nil, end, err
	}
	engines, err := enginesOf(ctx, l)
	if err != nil {
		return nil, end, err
	}
	if _, err := engines[0].NetworkCreate(ctx, "theirs", client.NetworkCreateOptions{Driver: "overlay", Scope: "swarm", Attachable: true}); err != nil {
		return nil, end, err
	}
	far, _, err := runOn(ctx, engines[1], "sample", "bench-serve")
	if err != nil {
		return nil, end, err
	}
	_, pid, err := runOn(ctx, engines[0], "sleep")
	return []way{{
		name: "Docker Swarm's overlay, across nodes", node: "node1", pid: pid, lab: l,
		target: net.JoinHostPort(far, strconv.Itoa(netPort)), against: []string{bareNodes, acrossNodes},
	}}, end, err
}

// engineLab creates a lab with a cluster of Docker Swarm, without meshd, and loads the image on each node. The caller must call end even after an error.
func engineLab(ctx context.Context, nodes int, o netOptions) (l *lab.Lab, end func() error, err error) {
	name := labname.Of("benchswarm")
	end = func() error { return labname.Clear(context.WithoutCancel(ctx), name) }
	if err := end(); err != nil {
		return nil, end, err
	}
	l, err = lab.Up(ctx, lab.Options{Name: name, Nodes: nodes, Managers: 1, EngineSwarm: true, Meshd: o.meshd, Progress: os.Stderr})
	if err == nil {
		err = l.Load(ctx, o.image)
	}
	return l, end, err
}

// bothSwarms returns meshd's cluster in l, and a new Docker swarm of the same size. The caller must call end even after an error.
func bothSwarms(ctx context.Context, l *lab.Lab, o netOptions) (ours, theirs *netBench, end func() error, err error) {
	if ours, err = newNetBench(ctx, l, o, nil); err != nil {
		return nil, nil, func() error { return nil }, err
	}
	their, end, err := engineLab(ctx, len(ours.address), o)
	if err == nil {
		theirs, err = newNetBench(ctx, their, o, nil)
	}
	if err == nil {
		theirs.api, err = their.EngineClient("node1")
	}
	return ours, theirs, end, err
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

// runOn starts a container on Docker's overlay network.
func runOn(ctx context.Context, engine *client.Client, args ...string) (addr string, pid int, err error) {
	created, err := engine.ContainerCreate(ctx, client.ContainerCreateOptions{
		Config:           &container.Config{Image: benchImage, Cmd: args},
		HostConfig:       &container.HostConfig{NetworkMode: "theirs"},
		NetworkingConfig: &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{"theirs": {}}},
	})
	if err != nil {
		return "", 0, err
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
		return "", 0, errors.Join(err, last)
	}
	c, err := engine.ContainerInspect(ctx, created.ID, client.ContainerInspectOptions{})
	if err != nil {
		return "", 0, err
	}
	return c.Container.NetworkSettings.Networks["theirs"].IPAddress.String(), c.Container.State.Pid, nil
}
