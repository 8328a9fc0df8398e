package runner

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
	"github.com/meshd/meshd/test/eventually"
)

// localNetwork returns a node-local network that uses the engine's driver bridge.
func localNetwork(name, configFrom string) protocol.Network {
	spec := &swarm.NetworkSpec{DriverConfiguration: &swarm.Driver{Name: "bridge"}}
	spec.Name, spec.Labels = name, map[string]string{"of": "user"}
	if configFrom != "" {
		spec.ConfigFrom = &network.ConfigReference{Network: configFrom}
	}
	return protocol.Network{ID: name + "id", Name: name, Local: spec}
}

// localTask returns a task on node-local networks.
func localTask(id string, networks ...protocol.Network) agent.Task {
	task := testTask(id, "serve")
	task.Task.Spec.Networks, task.Local, task.WayOut = nil, networks, true
	for _, n := range networks {
		task.Task.Spec.Networks = append(task.Task.Spec.Networks, swarm.NetworkAttachmentConfig{Target: n.ID, Aliases: []string{"also"}})
	}
	return task
}

func TestPlanLocalNetworks(t *testing.T) {
	lan, br := localNetwork("lan", ""), localNetwork("br", "")
	task := localTask("t", lan, br)
	task.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080, Protocol: "tcp", PublishMode: "host"}}}
	p, err := makePlan(task)
	if err != nil {
		t.Fatal(err)
	}
	first := p.Create.NetworkingConfig.EndpointsConfig["lan"]
	if p.Create.HostConfig.NetworkMode != "lan" || first == nil || !slices.Equal(first.Aliases, []string{"web", "tasks.web", "also"}) || first.IPAMConfig != nil {
		t.Errorf("first network: %+v", p.Create.NetworkingConfig)
	}
	if len(p.Connect) != 1 || p.Connect[0].Network != "br" || p.Connect[0].Mesh {
		t.Errorf("second network: %+v", p.Connect)
	}
	if len(p.Create.HostConfig.PortBindings[network.MustParsePort("80/tcp")]) != 1 || len(p.Create.HostConfig.Mounts) != 0 {
		t.Errorf("the engine does not publish the port, or does not answer for names: %+v", p.Create.HostConfig)
	}

	ing, ov := stubNetwork("i", "ingress", 4096, "10.255.0.0/16", true), stubNetwork("o", "ov", 4097, "10.0.1.0/24", false)
	both := meshTask("t", map[string]protocol.Network{"10.255.0.9/16": ing, "10.0.1.9/24": ov}, "10.255.0.9/16", "10.0.1.9/24")
	both.Local, both.WayOut = []protocol.Network{lan}, true
	if p, err = makePlan(both); err != nil {
		t.Fatal(err)
	}
	if len(p.Connect) != 2 || p.Create.HostConfig.NetworkMode != "ov" || p.Connect[0].Network != "lan" || !p.Connect[1].Mesh || p.Connect[1].Settings.DriverOpts[netopt.NoGateway] == "" {
		t.Errorf("beside an overlay network: %+v, %+v", p.Create.HostConfig, p.Connect)
	}
	both.Task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "o"}, {Target: "untold"}}
	if _, err := makePlan(both); err == nil || !strings.Contains(err.Error(), "network untold") {
		t.Errorf("a network that the managers have not sent: %v", err)
	}
	task.Task.Spec.Networks = append(task.Task.Spec.Networks, swarm.NetworkAttachmentConfig{Target: "host"})
	if _, err := makePlan(task); err == nil || !strings.Contains(err.Error(), "cannot be used together") {
		t.Errorf("beside the host's network: %v", err)
	}
}

// testNetworksOfTheNode checks that node-local networks combine the settings of the cluster and
// of the node's configuration network, and that they remain while they are in use.
func (f *fixture) testLocalNetworks(t *testing.T) {
	lan := localNetwork("lan", "cfg")
	task := localTask("lan1", lan)
	if _, err := f.Prepare(f.ctx, task); err == nil || !strings.Contains(err.Error(), "configuration network cfg not found on node ") {
		t.Fatalf("without the node's configuration: %v", err)
	}
	subnet := network.IPAMConfig{Subnet: netip.MustParsePrefix("10.77.0.0/24"), Gateway: netip.MustParseAddr("10.77.0.7")}
	create := func(name string, o client.NetworkCreateOptions) {
		t.Helper()
		if _, err := f.engine.api.NetworkCreate(f.ctx, name, o); err != nil {
			t.Fatal(err)
		}
	}
	create("cfg", client.NetworkCreateOptions{ConfigOnly: true, IPAM: &network.IPAM{Config: []network.IPAMConfig{subnet}},
		Options: map[string]string{"com.docker.network.driver.mtu": "1400"}, Labels: map[string]string{"of": "node", "more": "x"}})
	former := localNetwork("lan", "")
	former.ID = "formerid"
	if err := f.ensureNetwork(f.ctx, former); err != nil {
		t.Fatal(err)
	}
	onFormer := f.userContainer(t, "lan")
	id := f.run(t, task)
	res, err := f.engine.api.NetworkInspect(f.ctx, "lan.lanid", client.NetworkInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	n := res.Network
	if len(n.IPAM.Config) != 1 || n.IPAM.Config[0].Subnet != subnet.Subnet || n.IPAM.Config[0].Gateway != subnet.Gateway || n.Options["com.docker.network.driver.mtu"] != "1400" {
		t.Errorf("the network is not as configured: %+v", n)
	}
	if got := fmt.Sprint(n.Labels); got != "map[mesh.local:true mesh.network:lanid more:x of:user]" {
		t.Errorf("labels %s", got)
	}
	if err := f.PruneNetworks(f.ctx, nil); !errdefs.IsUnavailable(err) {
		t.Errorf("a network in use is pruned: %v", err)
	}
	hand := f.userContainer(t, "lan.lanid")
	if err := f.Remove(f.ctx, id); err != nil {
		t.Fatal(err)
	}
	there := func(name string) bool {
		_, err := f.engine.api.NetworkInspect(f.ctx, name, client.NetworkInspectOptions{})
		return err == nil
	}
	time.Sleep(requestGrace)
	if err := f.PruneNetworks(f.ctx, nil); err != nil || !there("lan.lanid") || !there("lan") {
		t.Errorf("the network of a stopped container was removed: %v", err)
	}
	for _, id := range []string{hand, onFormer} {
		if err := f.Remove(f.ctx, id); err != nil {
			t.Fatal(err)
		}
	}
	eventually.True(t, "networks go with their last container", func() bool {
		return f.PruneNetworks(f.ctx, nil) == nil && !there("lan.lanid") && !there("lan")
	})
	if _, err := f.engine.api.NetworkRemove(f.ctx, "cfg", client.NetworkRemoveOptions{}); err != nil {
		t.Error(err)
	}
}

// userContainer creates a container without a task on a network of the engine.
func (f *fixture) userContainer(t *testing.T, network string) string {
	t.Helper()
	res, err := f.engine.api.ContainerCreate(f.ctx, client.ContainerCreateOptions{
		Config: &container.Config{Image: testImage}, HostConfig: &container.HostConfig{NetworkMode: container.NetworkMode(network)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return res.ID
}
