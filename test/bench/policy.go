package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const (
	ruledServices = 500
	rulesEach     = 20

	// policyTime is short, because only many alternating measurements show a difference of 3 %.
	policyTime = 40 * time.Millisecond
	// policyCPU runs clients and servers. Waking another processor takes longer than policy does, and varies more.
	policyCPU = "0"
)

// benchPolicy compares services with and without rules, in a cluster with 10,000 rules, to the same services in a cluster without any.
func benchPolicy(ctx context.Context, with, without *lab.Lab, o netOptions) error {
	b, err := newPolicyBench(ctx, with, o)
	if err != nil {
		return err
	}
	reference, err := newPolicyBench(ctx, without, o)
	if err != nil {
		return err
	}
	bare, err := reference.policyWays(ctx, "open", published, nil)
	if err != nil {
		return err
	}
	open, err := b.policyWays(ctx, "open", published, nil)
	if err != nil {
		return err
	}
	ruled, err := b.policyWays(ctx, "ruled", published+1, map[string]string{
		"mesh.allow.from": at("ruled-caller", netPort), "mesh.allow.to": "ruled-node1, ruled-node2, ruled-node3",
	})
	if err != nil {
		return err
	}
	if err := b.manyRules(ctx); err != nil {
		return err
	}
	forbidden := open[0]
	forbidden.target = ruled[0].target
	if _, err := b.once(forbidden, b.modes[0]); !strings.Contains(fmt.Sprint(err), "refused") {
		return fmt.Errorf("a forbidden connection was not refused: %w", err)
	}
	var ways []way
	for i, w := range bare {
		open[i].name, open[i].against = w.name+", beside rules of others", []string{w.name}
		ruled[i].name, ruled[i].against = w.name+", with rules", []string{w.name}
		ways = append(ways, w, ruled[i], open[i])
	}
	results := map[string][]float64{}
	if err := b.measure(ctx, ways, results); err != nil {
		return err
	}
	b.print(ways, results)
	fmt.Println("\nGoals with rules: 0.97 for streams and round trips, 0.95 for connections.")
	return nil
}

func newPolicyBench(ctx context.Context, l *lab.Lab, o netOptions) (*netBench, error) {
	b, err := newNetBench(ctx, l, o, netModes())
	if err != nil {
		return nil, err
	}
	b.duration, b.launcher = policyTime, []string{"taskset", "-c", policyCPU}
	return b, b.onNetwork(ctx, "bench", nil)
}

// policyWays starts a caller, and a server on each node, all with the same labels. It returns the paths to measure.
func (b *netBench) policyWays(ctx context.Context, prefix string, port int, labels map[string]string) ([]way, error) {
	spec := b.replicas(prefix+"-caller", 1, "sleep")
	spec.Labels = labels
	caller, err := b.start(ctx, spec, "node1")
	if err != nil {
		return nil, err
	}
	servers := map[string]instance{}
	for _, node := range []string{"node1", "node2", tunnelOnly} {
		spec := b.replicas(prefix+"-"+node, 1, "sample", "bench-serve")
		spec.Labels, spec.TaskTemplate.ContainerSpec.Env = labels, []string{"GOMAXPROCS=1"}
		if node == "node2" {
			spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{Protocol: network.TCP, TargetPort: netPort, PublishedPort: uint32(port)}}}
		}
		if servers[node], err = b.start(ctx, spec, node); err != nil {
			return nil, err
		}
		if err := b.lab.Exec(node, exec.Command("taskset", "-apc", policyCPU, strconv.Itoa(servers[node].pid))); err != nil {
			return nil, fmt.Errorf("pin %s: %w", spec.Name, err)
		}
	}
	to := func(name, addr string) way {
		return way{name: name, lab: b.lab, node: "node1", pid: caller.pid, target: at(addr, netPort)}
	}
	return []way{
		to("same node", servers["node1"].addr),
		to("across nodes", servers["node2"].addr),
		to("by VXLAN", servers[tunnelOnly].addr),
		to("VIP", servers["node2"].vip),
		{name: "published port", lab: b.lab, node: lab.Client, target: at(b.address["node1"], port)},
	}, nil
}

// manyRules adds services without tasks, and waits until their rules are in force. The rules name the measured services, so that
// their nodes cannot leave them out.
func (b *netBench) manyRules(ctx context.Context) error {
	var rules []string
	for i := range rulesEach / 2 {
		rules = append(rules, at("ruled-caller", firstOther+2*i), at("ruled-node2", firstOther+2*i))
	}
	making, mctx := errgroup.WithContext(ctx)
	making.SetLimit(atOnce)
	for i := range ruledServices {
		making.Go(func() error {
			spec := b.replicas(fmt.Sprintf("other%d", i), 0)
			spec.Labels = map[string]string{"mesh.allow.from": strings.Join(rules, ",")}
			_, err := b.api.ServiceCreate(mctx, client.ServiceCreateOptions{Spec: spec})
			return err
		})
	}
	if err := making.Wait(); err != nil {
		return err
	}
	wait := exec.CommandContext(ctx, filepath.Join(filepath.Dir(b.sample), "meshctl"), "--host", b.api.DaemonHost(), "policy", "wait")
	if said, err := wait.CombinedOutput(); err != nil { // it warns of each rule, which the measured services do not allow in turn
		return fmt.Errorf("policy wait: %w: %s", err, said[max(0, len(said)-1000):])
	}
	return nil
}
