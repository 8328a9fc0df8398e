package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/stats"
	"github.com/meshd/meshd/test/bench/table"
	"github.com/meshd/meshd/test/support/probe"
)

// The failover benchmark has three managers and two workers. In each round the leader and then a
// worker lose power. Meanwhile clients outside of the cluster send requests, and writes go through
// another manager. Both measure how long they fail.
const (
	failoverNodes = 5
	failoverTasks = 10
	failoverPort  = 8080
	// settle is how long the cluster is left alone before and after each power cut.
	settle = 3 * time.Second
)

type failover struct {
	*netBench
	nodes  map[string]*client.Client // by name
	writes int
}

func benchFailover(ctx context.Context, b *netBench) error {
	f := &failover{netBench: b, nodes: map[string]*client.Client{}}
	for name := range b.address {
		api, err := b.lab.MeshdClient(name)
		if err != nil {
			return err
		}
		f.nodes[name] = api
	}
	if err := f.serve(ctx); err != nil {
		return err
	}
	var write, out, replaced []float64
	for round := range b.rounds {
		w, err := f.loseLeader(ctx)
		if err != nil {
			return fmt.Errorf("leader lost: %w", err)
		}
		o, r, err := f.loseWorker(ctx, []string{"node4", "node5"}[round%2])
		if err != nil {
			return fmt.Errorf("worker lost: %w", err)
		}
		fmt.Fprintf(os.Stderr, "round %d: a write took %.2fs, calls failed for %.2fs, replaced after %.2fs\n", round+1, w, o, r)
		write, out, replaced = append(write, w), append(out, o), append(replaced, r)
	}
	table.Head(os.Stdout, "power cut of", "until", "median (range), s", "p95, s")
	for _, row := range []struct {
		of, until string
		took      []float64
	}{
		{"the leader", "a write through another manager is answered", write},
		{"a worker", "no node leads clients to it any more", out},
		{"a worker", "its tasks run elsewhere", replaced},
	} {
		slices.Sort(row.took)
		table.Row(os.Stdout, row.of, row.until, table.Spread(row.took), fmt.Sprintf("%.2f", stats.Percentile(row.took, 95)))
	}
	return nil
}

// serve creates the service that clients call. Its tasks return to a node that has come back.
func (f *failover) serve(ctx context.Context) error {
	replicas := uint64(failoverTasks)
	_, err := f.nodes["node1"].ServiceCreate(ctx, client.ServiceCreateOptions{Spec: swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: "web", Labels: map[string]string{"mesh.rebalance": "auto"}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: benchImage}},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		UpdateConfig: &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst, Monitor: time.Second},
		EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 8080, PublishedPort: failoverPort, Protocol: network.TCP}}},
	}})
	if err != nil {
		return err
	}
	return f.calm(ctx)
}

// calm waits until all nodes are ready and have tasks, and then for the time settle.
func (f *failover) calm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := until(ctx, func() (bool, error) {
		nodes, err := f.nodes["node1"].NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return false, nil // there may be no leader yet
		}
		ready := 0
		for _, n := range nodes.Items {
			if n.Status.State == swarm.NodeStateReady {
				ready++
			}
		}
		on, err := f.running(ctx, "node1")
		return err == nil && ready == failoverNodes && len(on) == failoverNodes, nil
	})
	if err != nil {
		return fmt.Errorf("wait until all nodes are ready and have tasks: %w", err)
	}
	time.Sleep(settle)
	return nil
}

// running returns the number of running tasks of the service by node ID.
func (f *failover) running(ctx context.Context, asked string) (map[string]int, error) {
	running, err := runningTasks(ctx, f.nodes[asked], "web")
	on := map[string]int{}
	for _, t := range running {
		on[t.NodeID]++
	}
	return on, err
}

// leader returns the name of the leader.
func (f *failover) leader(ctx context.Context) (string, error) {
	nodes, err := f.nodes["node1"].NodeList(ctx, client.NodeListOptions{})
	for _, n := range nodes.Items {
		if n.ManagerStatus != nil && n.ManagerStatus.Leader {
			return n.Description.Hostname, nil
		}
	}
	return "", errors.Join(err, errors.New("there is no leader"))
}

// loseLeader cuts the power of the leader and returns the duration of the slowest write in seconds, which is the one that was under way.
func (f *failover) loseLeader(ctx context.Context) (float64, error) {
	lead, err := f.leader(ctx)
	if err != nil {
		return 0, err
	}
	asked := "node1"
	if lead == asked {
		asked = "node2"
	}
	cut := make(chan error, 1)
	go func() {
		time.Sleep(settle / 3)
		cut <- f.lab.Kill(ctx, lead)
	}()
	var longest time.Duration
	for end := time.Now().Add(3 * settle); time.Now().Before(end); {
		begun := time.Now()
		if err := until(ctx, func() (bool, error) { return f.write(ctx, asked), nil }); err != nil {
			return 0, err
		}
		longest = max(longest, time.Since(begun))
	}
	if err := errors.Join(<-cut, f.lab.Start(ctx, lead)); err != nil {
		return 0, err
	}
	return longest.Seconds(), f.calm(ctx)
}

func (f *failover) write(ctx context.Context, asked string) bool {
	f.writes++
	spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: fmt.Sprint("write", f.writes)}, Data: []byte("x")}
	_, err := f.nodes[asked].ConfigCreate(ctx, client.ConfigCreateOptions{Spec: spec})
	return err == nil
}

// loseWorker cuts the power of a worker. It returns how long after that the last failed call began, and when the others
// ran as many tasks as before, in seconds.
func (f *failover) loseWorker(ctx context.Context, worker string) (out, replaced float64, err error) {
	var probes []*probe.Probe
	for name, addr := range f.address {
		if name == worker {
			continue
		}
		p, err := probe.Start(f.lab, probe.Spec{
			Node: lab.Client, Sample: f.sample, Target: fmt.Sprintf("http://%s:%d/", addr, failoverPort),
			Every: 20 * time.Millisecond, Timeout: time.Second,
		})
		if err != nil {
			return 0, 0, err
		}
		probes = append(probes, p)
	}
	time.Sleep(settle)
	self, err := f.nodes["node1"].NodeInspect(ctx, worker, client.NodeInspectOptions{})
	if err != nil {
		return 0, 0, err
	}
	cut := time.Now()
	if err := f.lab.Kill(ctx, worker); err != nil {
		return 0, 0, err
	}
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = until(bounded, func() (bool, error) {
		on, err := f.running(ctx, "node1")
		elsewhere := 0
		for node, n := range on {
			if node != self.Node.ID {
				elsewhere += n
			}
		}
		return elsewhere == failoverTasks, err
	})
	if err != nil {
		return 0, 0, err
	}
	replaced = time.Since(cut).Seconds()
	time.Sleep(settle)
	for _, p := range probes {
		if err := p.Stop(); err != nil {
			return 0, 0, err
		}
		for _, s := range p.Failures(cut, time.Now()) {
			out = max(out, s.Start.Sub(cut).Seconds())
		}
	}
	if err := f.lab.Start(ctx, worker); err != nil {
		return 0, 0, err
	}
	return out, replaced, f.calm(ctx)
}
