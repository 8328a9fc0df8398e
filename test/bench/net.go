package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const (
	netPort   = 7000        // of the server, in containers and on nodes
	published = 7001        // of the service in the routing mesh
	onHost    = 7002        // of its task in mode host
	returning = 7003        // of the service whose answers return directly
	netTime   = time.Second // duration of one measurement

	firstOther  = 20000 // published port of the first of the additional services
	maxServices = 10000
	atOnce      = 16 // how many services are created at the same time
)

// mode is a kind of measurement.
type mode struct {
	name    string // mode of bench-client
	unit    string
	per     float64
	streams int // how many run in parallel
}

func netModes() []mode {
	return []mode{{"stream", "Gbit/s", 8e-9, 1}, {"echo", "round trips/s", 1, 1}, {"connect", "connections/s", 1, 1}}
}

type netOptions struct {
	rounds, services int
	sample           string
	meshd, image     string
	base             *lab.Lab // runs the build to compare with, or is nil
}

// way is a path through the network: a client and the address that it calls.
type way struct {
	name   string
	node   string // node of the client, or lab.Client
	pid    int    // process of the client's container; 0 for the node itself
	netns  string // network namespace of the client on its node, if it is in no container
	target string
	// message is what a round trip carries, if not one byte.
	message string
	// goal is the ratio to the first of against that meshd aims at, or zero if there is none.
	goal float64
	// against names the paths to which this one is compared.
	against []string
	// again requests another measurement after many services have been added.
	again bool
	// lab is set if the client is not in the lab with meshd.
	lab *lab.Lab
}

// netBench holds the cluster and what is measured in it.
type netBench struct {
	netOptions
	modes    []mode
	duration time.Duration // of one measurement
	launcher []string      // precedes the command of each client
	lab      *lab.Lab
	api      *client.Client
	network  string            // ID of the network of new services
	address  map[string]string // addresses of the nodes by name
}

func newNetBench(ctx context.Context, l *lab.Lab, o netOptions, modes []mode) (*netBench, error) {
	b := &netBench{netOptions: o, modes: modes, duration: netTime, lab: l, address: map[string]string{}}
	var err error
	if b.sample, err = filepath.Abs(o.sample); err != nil {
		return nil, err
	}
	nodes, err := l.Ls(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		b.address[n.Name] = n.Address
	}
	b.api, err = l.MeshdClient("node1")
	return b, err
}

// benchNet prints a table for each mode with the result of each path and its ratio to the paths that it is compared to in the same round.
func benchNet(ctx context.Context, l *lab.Lab, o netOptions) error {
	if o.services > maxServices {
		return fmt.Errorf("%d services are too many: there are published ports for %d", o.services, maxServices)
	}
	b, err := newNetBench(ctx, l, o, netModes())
	if err != nil {
		return err
	}
	return b.run(ctx)
}

func (b *netBench) run(ctx context.Context) (err error) {
	stop := b.serveOn("node2", b.address["node2"])
	defer func() { err = errors.Join(err, stop()) }()
	ways, err := b.deploy(ctx)
	if err != nil {
		return err
	}
	if ways, err = b.withBase(ctx, ways); err != nil {
		return err
	}
	plain, stopPlain, err := b.plainWays()
	defer func() { err = errors.Join(err, stopPlain()) }()
	if err != nil {
		return err
	}
	theirs, end, err := b.besideSwarm(ctx)
	defer func() { err = errors.Join(err, end()) }()
	if err != nil {
		return err
	}
	ways = slices.Concat(ways, plain, theirs)
	results := map[string][]float64{}
	if err := b.measure(ctx, ways, results); err != nil {
		return err
	}
	if err := b.downloads(ctx, ways); err != nil {
		return err
	}
	if b.services > 0 {
		more, err := b.manyServices(ctx, ways)
		if err != nil {
			return err
		}
		if err := b.measure(ctx, more, results); err != nil {
			return err
		}
		ways = append(ways, more...)
	}
	b.print(ways, results)
	t := newTable(baseName, ourName)
	for _, w := range ways {
		for _, m := range b.modes {
			t.setBuilds(w.name+", "+m.unit, results[m.unit+w.name+ofBase], results[m.unit+w.name])
		}
	}
	return t.compareBuilds(os.Stdout)
}

// ofBase ends the names of the paths through the base build.
const ofBase = ", " + baseName

// withBase returns the paths of deploy, each followed by the same path through the base build if there is one.
func (b *netBench) withBase(ctx context.Context, ways []way) (both []way, err error) {
	if b.base == nil {
		return ways, nil
	}
	base, err := newNetBench(ctx, b.base, b.netOptions, nil)
	if err != nil {
		return nil, err
	}
	same, err := base.deploy(ctx)
	for i, w := range same {
		both = append(both, ways[i])
		if len(w.against) > 0 { // bare paths are only references
			both = append(both, way{name: w.name + ofBase, node: w.node, pid: w.pid, target: w.target, lab: b.base})
		}
	}
	return both, err
}

// serveOn runs the server on a node itself, at one of its addresses, until stop is called.
func (b *netBench) serveOn(node, addr string) (stop func() error) {
	return b.background(node, exec.Command(b.sample, "bench-serve", "-listen", at(addr, netPort)))
}

// background runs a command on a node until stop is called.
func (b *netBench) background(node string, cmd *exec.Cmd) (stop func() error) {
	done := make(chan error, 1)
	started := make(chan struct{})
	go func() {
		close(started)
		done <- b.lab.Exec(node, cmd)
	}()
	<-started
	return func() error {
		if cmd.Process == nil {
			return <-done
		}
		return errors.Join(cmd.Process.Signal(os.Interrupt), <-done)
	}
}

// tunnelOnly is the node that accepts only packets with VXLAN.
const tunnelOnly = "node3"

// flagged writes a script to dir that runs meshd with one flag on all nodes, and another on tunnelOnly.
func flagged(dir, meshd, everywhere, there string) (string, error) {
	meshd, err := filepath.Abs(meshd)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "meshd")
	script := fmt.Sprintf("#!/bin/sh\ncase \"$*\" in */%s/*) more=%s;; esac\nexec '%s' \"$@\" %s $more\n", tunnelOnly, there, meshd, everywhere)
	return path, os.WriteFile(path, []byte(script), 0o755)
}

// onNetwork creates a network, to which the services that are created next are attached.
func (b *netBench) onNetwork(ctx context.Context, name string, options map[string]string) error {
	n, err := b.api.NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay", Scope: "swarm", Options: options})
	b.network = n.ID
	return err
}

// deploy creates the services and returns the paths to measure.
func (b *netBench) deploy(ctx context.Context) ([]way, error) {
	if err := b.onNetwork(ctx, "bench", nil); err != nil {
		return nil, err
	}
	far, err := b.service(ctx, "far", "node2", "sample", "bench-serve")
	if err != nil {
		return nil, err
	}
	tunnelled, err := b.service(ctx, "tunnelled", tunnelOnly, "sample", "bench-serve")
	if err != nil {
		return nil, err
	}
	if _, err := b.service(ctx, "returning", "node2", "sample", "bench-serve"); err != nil {
		return nil, err
	}
	near, err := b.service(ctx, "near", "node1", "sample", "bench-serve")
	if err != nil {
		return nil, err
	}
	caller, err := b.service(ctx, "caller", "node1", "sleep")
	if err != nil {
		return nil, err
	}
	return []way{
		{name: bareNodes, again: true, node: "node1", target: at(b.address["node2"], netPort)},
		{name: acrossNodes, again: true, node: "node1", pid: caller.pid, target: at(far.addr, netPort), against: []string{bareNodes}, goal: 0.95},
		{name: byVXLAN, node: "node1", pid: caller.pid, target: at(tunnelled.addr, netPort), against: []string{bareNodes, acrossNodes}},
		{name: "container to container, same node", node: "node1", pid: caller.pid, target: at(near.addr, netPort), against: []string{bareNodes}},
		{name: "VIP, across nodes", again: true, node: "node1", pid: caller.pid, target: at(far.vip, netPort), against: []string{acrossNodes}},
		{name: bareOutside, again: true, node: lab.Client, target: at(b.address["node2"], netPort)},
		{name: hostMode, node: lab.Client, target: at(b.address["node2"], onHost), against: []string{bareOutside}},
		{name: "published port, task on the entry node", node: lab.Client, target: at(b.address["node2"], published), against: []string{bareOutside, hostMode}},
		{name: farPort, again: true, node: lab.Client, target: at(b.address["node1"], published), against: []string{bareOutside, hostMode}, goal: 0.85},
		{
			name: farReturn, node: lab.Client, target: at(b.address["node1"], returning),
			against: []string{bareOutside, farPort},
		},
	}, nil
}

func at(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// Names of the paths to which others are compared.
const (
	bareNodes   = "node to node, bare"
	acrossNodes = "container to container, across nodes"
	byVXLAN     = "container to container, across nodes, by VXLAN"
	bareOutside = "outside to node, bare"
	hostMode    = "published in mode host"
	farPort     = "published port, task on another node"
	farReturn   = farPort + ", mesh.ingress=dsr"
)

// manyServices adds services without tasks to the network and returns the paths to measure again.
func (b *netBench) manyServices(ctx context.Context, ways []way) ([]way, error) {
	start := time.Now()
	making, mctx := errgroup.WithContext(ctx)
	making.SetLimit(atOnce)
	for i := range b.services {
		making.Go(func() error {
			if err := b.idleService(mctx, i); err != nil {
				return fmt.Errorf("service %d of %d: %w", i, b.services, err)
			}
			return nil
		})
	}
	if err := making.Wait(); err != nil {
		return nil, err
	}
	fmt.Fprintf(os.Stderr, "%d services created in %.1fs\n", b.services, time.Since(start).Seconds())
	suffix := fmt.Sprintf(", beside %d services", b.services)
	var out []way
	for _, w := range ways {
		if !w.again {
			continue
		}
		w.name += suffix
		var against []string // measured in the same rounds
		for _, name := range w.against {
			if name != hostMode {
				against = append(against, name+suffix)
			}
		}
		w.against = against
		out = append(out, w)
	}
	return out, nil
}

// idleService creates the i-th additional service. It has no task, but a virtual address and a published port.
func (b *netBench) idleService(ctx context.Context, i int) error {
	spec := b.replicas(fmt.Sprintf("other%d", i), 0)
	port := swarm.PortConfig{Protocol: network.TCP, TargetPort: netPort, PublishedPort: uint32(firstOther + i)}
	spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{port}}
	_, err := b.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec})
	return err
}
