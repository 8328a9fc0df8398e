package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/table"
)

// rival is one of the systems that are compared, Docker Swarm or a build of meshd. All have clusters with one manager and the same number of workers,
// run the same services on the same kind of network, and are controlled through the same API.
type rival struct {
	*netBench
	name    string
	daemons []string // processes on each node other than containers and their shims
	// vips reports whether services have virtual addresses and ports in the routing mesh.
	vips bool
	node map[string]string // names of the nodes by ID

	server, caller instance // on node2 and node1; the server answers bench-client
}

// Names of the rivals.
const dockerSwarm, ourName, baseName = "Docker Swarm", table.Ours, table.Base

// benchSwarm prints a table of all figures. Each is measured with one rival after the other.
func benchSwarm(ctx context.Context, ours *netBench) error {
	steps, err := chooseSteps(ours.figures)
	if err != nil {
		return err
	}
	theirs, err := ours.swarmLab(ctx, len(ours.address))
	if err != nil {
		return err
	}
	rivals := []*rival{
		{netBench: ours, name: ourName, daemons: []string{lab.Engine, "containerd", lab.Meshd}},
		{netBench: theirs, name: dockerSwarm, daemons: []string{lab.Engine, "containerd"}},
	}
	if ours.base != nil {
		// The builds are at both ends, so that they swap places after each round.
		rivals = append(rivals, &rival{netBench: ours.base, name: baseName, daemons: rivals[0].daemons})
	}
	t := table.New(dockerSwarm, ourName, created(one), created(ours.tasks), created(many))
	vips := hasIPVS()
	for _, r := range rivals {
		r.vips = vips
		if err := r.deploy(ctx); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
	}
	for round := range ours.rounds {
		for _, s := range steps {
			if err := s.take(ctx, rivals, t); err != nil {
				return fmt.Errorf("round %d, %s: %w", round+1, s.name, err)
			}
		}
		slices.Reverse(rivals) // the first measurement may affect the second
	}
	t.Print(os.Stdout, goalOf)
	printBare(os.Stdout, t, rivals[0].bareRows())
	return t.CompareBuilds(os.Stdout)
}

// hasIPVS reports whether the kernel has IPVS, which Docker Swarm needs for virtual addresses and the routing mesh.
func hasIPVS() bool {
	_ = exec.Command("modprobe", "-q", "ip_vs").Run() // the module may be built in
	_, err := os.Stat("/proc/net/ip_vs")
	return err == nil
}

// deploy creates the network and the services that exist during all steps.
func (r *rival) deploy(ctx context.Context) error {
	if err := r.whole(ctx); err != nil {
		return err
	}
	if err := r.onNetwork(ctx, "bench"); err != nil {
		return err
	}
	server := r.replicas("server", 1, "sample", "bench-serve")
	server.EndpointSpec = r.endpoint(swarm.PortConfig{TargetPort: netPort, PublishedPort: published})
	server.EndpointSpec.Ports = append(server.EndpointSpec.Ports,
		swarm.PortConfig{Protocol: "tcp", TargetPort: netPort, PublishedPort: onHost, PublishMode: swarm.PortConfigPublishModeHost})
	var err error
	if r.server, err = r.start(ctx, server, "node2"); err != nil {
		return err
	}
	r.caller, err = r.start(ctx, r.replicas("caller", 1, "sleep"), "node1")
	return err
}

// endpoint publishes a port in the routing mesh. Where Docker Swarm has none, the service name resolves to the addresses of the tasks.
func (r *rival) endpoint(port swarm.PortConfig) *swarm.EndpointSpec {
	if !r.vips {
		return &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR}
	}
	port.Protocol = "tcp"
	return &swarm.EndpointSpec{Mode: swarm.ResolutionModeVIP, Ports: []swarm.PortConfig{port}}
}

// whole waits until all nodes are ready and stores their names.
func (r *rival) whole(ctx context.Context) error {
	r.node = map[string]string{}
	return r.wait(ctx, func(ctx context.Context) (bool, error) {
		nodes, err := r.api.NodeList(ctx, client.NodeListOptions{})
		ready := 0
		for _, n := range nodes.Items {
			if n.Status.State == swarm.NodeStateReady {
				ready++
			}
			r.node[n.ID] = n.Description.Hostname
		}
		return ready == len(r.address), err
	})
}

func (r *rival) wait(ctx context.Context, done func(context.Context) (bool, error)) error {
	return waitEvery(ctx, relaxed, done)
}

// step measures figures that belong together.
type step struct {
	name   string
	always bool // other steps depend on it
	take   func(context.Context, []*rival, *table.Table) error
}

func allSteps() []step {
	return []step{
		{"create", false, inTurn((*rival).create)},
		{"engine", false, bareEngines},
		{web, true, inTurn((*rival).createWeb)},
		{"idle", false, idle},
		{"requests", false, inTurn((*rival).requests)},
		{"update", false, inTurn((*rival).update)},
		{"container", false, inTurn((*rival).loseContainer)},
		{"worker", false, inTurn((*rival).loseWorker)},
		{"end", true, inTurn(func(r *rival, ctx context.Context, _ *table.Table) error { return r.remove(ctx, web) })},
	}
}

func inTurn(take func(*rival, context.Context, *table.Table) error) func(context.Context, []*rival, *table.Table) error {
	return func(ctx context.Context, rivals []*rival, t *table.Table) error {
		for _, r := range rivals {
			if err := take(r, ctx, t); err != nil {
				return fmt.Errorf("%s: %w", r.name, err)
			}
		}
		return nil
	}
}

// chooseSteps returns the named steps and those that they depend on, in the order in which they run.
func chooseSteps(names string) (chosen []step, err error) {
	wanted := map[string]bool{}
	for name := range strings.SplitSeq(names, ",") {
		wanted[name] = true
	}
	for _, s := range allSteps() {
		if s.always || names == "" || wanted[s.name] {
			chosen = append(chosen, s)
		}
		delete(wanted, s.name)
	}
	for name := range wanted {
		if name != "" {
			return nil, fmt.Errorf("unknown figures %q: use create, engine, idle, requests, update, container or worker", name)
		}
	}
	return chosen, nil
}
