package runner

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/networks"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/test/support/eventually"
)

// testLocalNetworks checks that node-local networks combine the settings of the cluster and
// of the node's configuration network, and that they remain while they are in use.
func (f *fixture) testLocalNetworks(t *testing.T) {
	lan := runnertest.LocalNetwork("lan", "cfg")
	task := runnertest.LocalTask("lan1", lan)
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
	former := runnertest.LocalNetwork("lan", "")
	former.ID = "formerid"
	if err := f.networks.EnsureNetwork(f.ctx, former); err != nil {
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
	time.Sleep(networks.RequestGrace)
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
		Config: &container.Config{Image: runnertest.Image}, HostConfig: &container.HostConfig{NetworkMode: container.NetworkMode(network)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return res.ID
}
