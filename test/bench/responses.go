package main

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const (
	// responsesTime is short, because only many alternating measurements show a difference of 3 %.
	responsesTime = 40 * time.Millisecond
	// responsesCPU runs client and server. Waking another processor takes longer than counting does, and varies more.
	responsesCPU = "0"
)

// benchResponses compares round trips that the balancer counts as responses of HTTP to others of the same length. That is the worst case:
// the server does no work, and each of its packets is counted.
func benchResponses(ctx context.Context, b *netBench) error {
	b.modes = []mode{{"echo", "round trips/s", 1, 1}}
	b.duration, b.launcher = responsesTime, []string{"taskset", "-c", responsesCPU}
	if err := b.onNetwork(ctx, "bench"); err != nil {
		return err
	}
	caller, err := b.service(ctx, "caller", "node1", "sleep")
	if err != nil {
		return err
	}
	spec := b.replicas("server", 1, "sample", "bench-serve")
	spec.TaskTemplate.ContainerSpec.Env = []string{"GOMAXPROCS=1"}
	spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{Protocol: network.TCP, TargetPort: netPort, PublishedPort: published}}}
	server, err := b.start(ctx, spec, "node2")
	if err != nil {
		return err
	}
	if err := b.lab.Exec("node2", exec.CommandContext(ctx, "taskset", "-apc", responsesCPU, strconv.Itoa(server.pid))); err != nil {
		return fmt.Errorf("pin the server: %w", err)
	}
	var ways []way
	for _, other := range []way{
		{name: "VIP", node: "node1", pid: caller.pid, target: at(server.vip, netPort)},
		{name: "published port", node: lab.Client, target: at(b.address["node1"], published)},
	} {
		counted := other
		counted.name, counted.against, counted.goal = other.name+", counted", []string{other.name}, 0.97
		counted.message, other.message = "HTTP/1.1 200 OK", "SMTP/1.1 200 OK"
		ways = append(ways, other, counted)
	}
	return b.compare(ctx, ways)
}
