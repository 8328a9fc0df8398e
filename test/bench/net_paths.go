package main

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/cost"
)

// Names of the paths to which others are compared.
const (
	bareNodes    = "bare nodes"
	bareNodes6   = "bare nodes, IPv6"
	dockerPort   = "docker run -p"
	dockerBridge = "Docker's bridge"
	dockerEgress = "Docker's egress"
	acrossNodes  = "across nodes, direct"
	byVXLAN      = "across nodes, tunnel"
	swarmOverlay = "Docker Swarm's overlay"
)

// Ports of the paths that are published. The others get theirs from firstPort on.
const (
	portNear = 7101 + iota
	portFar
	portTunnelled
	portDocker
	firstPort
)

// route is a row of the benchmark: a path, and the name of the one to which it is compared.
type route struct {
	name, against string
	// goal is the highest ratio that meshd aims at, or zero if there is none.
	goal float64
	cost.Path
}

// tasks are those of a cluster. caller and near are on one node. far gets direct frames from there, and tunnelled does not.
type tasks struct{ caller, near, far, tunnelled instance }

// containerNetns returns the file of a container's network namespace. Each node has its own process IDs.
func containerNetns(ctx context.Context, l *lab.Lab, node string, pid int) (string, error) {
	nodes, err := l.Ls(ctx)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(nodes, func(n lab.NodeInfo) bool { return n.Name == node })
	return fmt.Sprintf("/proc/%d/root/proc/%d/ns/net", nodes[i].PID, pid), nil
}

func (b *netBench) netnsOf(node string) string { return "/run/netns/" + b.lab.Name() + "-" + node }

// clientAddress returns the address of the lab's machine outside the cluster.
func (b *netBench) clientAddress() string {
	const host = ".200"
	return strings.TrimSuffix(b.address["node1"], ".1") + host
}

// startTasks starts the tasks with the same labels, on a new network that has IPv6 too.
func (b *netBench) startTasks(ctx context.Context, labels map[string]string) (t tasks, err error) {
	created, err := b.api.NetworkCreate(ctx, "bench", client.NetworkCreateOptions{Driver: "overlay", EnableIPv6: new(true)})
	if err != nil {
		return t, err
	}
	b.network = created.ID
	start := func(name, node string, port uint32) (started instance) {
		spec := b.replicas(name, 1, "sample", "bench-serve")
		spec.Labels, spec.EndpointSpec = labels, &swarm.EndpointSpec{}
		for _, protocol := range []network.IPProtocol{network.TCP, network.UDP} {
			if port != 0 {
				spec.EndpointSpec.Ports = append(spec.EndpointSpec.Ports, swarm.PortConfig{Protocol: protocol, TargetPort: port, PublishedPort: port})
			}
		}
		if err == nil {
			started, err = b.start(ctx, spec, node)
		}
		if err == nil {
			started.netns, err = containerNetns(ctx, b.lab, node, started.pid)
		}
		return started
	}
	t = tasks{
		start("caller", "node1", 0), start("near", "node1", portNear),
		start("far", "node2", portFar), start("tunnelled", tunnelOnly, portTunnelled),
	}
	return t, err
}

// path returns a path. If port is zero, it gets one that no other path has.
func (b *netBench) path(from, to, addr string, port uint16) cost.Path {
	if port == 0 {
		b.ports++
		port = firstPort + b.ports
	}
	return cost.Path{Client: from, Server: to, To: netip.AddrPortFrom(netip.MustParseAddr(addr), port)}
}

// routes returns the paths through meshd.
func (b *netBench) routes(t tasks) []route {
	caller, outside := t.caller.netns, b.netnsOf(lab.Client)
	call := func(to instance, addr string) cost.Path { return b.path(caller, to.netns, addr, 0) }
	enter := func(to instance, port uint16) cost.Path {
		return b.path(outside, to.netns, b.address["node1"], port)
	}
	return []route{
		{"published port, task here", dockerPort, 1, enter(t.near, portNear)},
		{"published port, task elsewhere, direct", dockerPort, 0, enter(t.far, portFar)},
		{"published port, task elsewhere, tunnel", dockerPort, 0, enter(t.tunnelled, portTunnelled)},
		{"tasks on one node", dockerBridge, 1, call(t.near, t.near.addr)},
		{"egress", dockerEgress, 0, b.path(caller, outside, b.clientAddress(), 0)},
		{acrossNodes, bareNodes, 0, call(t.far, t.far.addr)},
		{acrossNodes + ", virtual IP", bareNodes, 1.08, call(t.far, t.far.vip)},
		{byVXLAN, bareNodes, 1.15, call(t.tunnelled, t.tunnelled.addr)},
		{byVXLAN + ", virtual IP", bareNodes, 1.20, call(t.tunnelled, t.tunnelled.vip)},
		{acrossNodes + ", IPv6", bareNodes6, 0, call(t.far, t.far.addr6)},
		{byVXLAN + ", IPv6", bareNodes6, 0, call(t.tunnelled, t.tunnelled.addr6)},
	}
}

// references returns the paths without meshd: between the nodes themselves, and those of plain containers.
func (b *netBench) references(ctx context.Context) ([]route, error) {
	ports := network.PortMap{}
	for _, protocol := range []string{"tcp", "udp"} {
		ports[network.MustParsePort(fmt.Sprint(portDocker, "/", protocol))] = []network.PortBinding{{HostPort: fmt.Sprint(portDocker)}}
	}
	server, err := runOn(ctx, b.lab, "node1", &container.HostConfig{NetworkMode: network.NetworkBridge, PortBindings: ports})
	if err != nil {
		return nil, err
	}
	caller, err := runOn(ctx, b.lab, "node1", &container.HostConfig{NetworkMode: network.NetworkBridge})
	node1, node2, outside := b.netnsOf("node1"), b.netnsOf("node2"), b.netnsOf(lab.Client)
	return []route{
		{name: dockerPort, Path: b.path(outside, server.netns, b.address["node1"], portDocker)},
		{name: dockerBridge, Path: b.path(caller.netns, server.netns, server.addr, 0)},
		{name: dockerEgress, Path: b.path(caller.netns, outside, b.clientAddress(), 0)},
		{name: bareNodes, Path: b.path(node1, node2, b.address["node2"], 0)},
		{name: bareNodes6, Path: b.path(node1, node2, b.address6["node2"], 0)},
	}, err
}

const ruledServices, rulesEach = 500, 20

// ruledRoutes starts tasks with rules beside 10,000 further rules, and returns their paths across nodes.
func (b *netBench) ruledRoutes(ctx context.Context) ([]route, error) {
	t, err := b.startTasks(ctx, map[string]string{"mesh.allow.from": "caller, outside", "mesh.allow.to": "near, far, tunnelled"})
	if err != nil {
		return nil, err
	}
	if err := b.manyRules(ctx); err != nil {
		return nil, err
	}
	server := at(t.far.addr, netPort)
	if err := b.awaitServer(way{node: "node1", pid: t.caller.pid, target: server}); err != nil { // so that only a rule can refuse
		return nil, err
	}
	_, err = b.runClient(way{node: "node1", pid: t.near.pid, target: server}, netModes()[0], b.duration)
	if !strings.Contains(fmt.Sprint(err), "refused") {
		return nil, fmt.Errorf("a forbidden connection was not refused: %w", err)
	}
	routes := slices.DeleteFunc(b.routes(t), func(r route) bool { return r.name != acrossNodes && r.name != byVXLAN })
	for i := range routes {
		routes[i].name, routes[i].goal = routes[i].name+", 10,000 rules", 0
	}
	return routes, nil
}

// manyRules adds services without tasks, and waits until their rules are in force. The rules name the measured services, so that
// their nodes cannot leave them out.
func (b *netBench) manyRules(ctx context.Context) error {
	var rules []string
	for i := range rulesEach / 2 {
		rules = append(rules, at("caller", firstOther+2*i), at("far", firstOther+2*i))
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
	said, err := wait.CombinedOutput()
	if err != nil { // it warns of each rule, which the measured services do not allow in turn
		return fmt.Errorf("policy wait: %w: %s", err, said[max(0, len(said)-1000):])
	}
	return nil
}
