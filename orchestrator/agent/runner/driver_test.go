package runner

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/networks"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// stubDriver is a remote network driver that accepts every request and creates no links.
type stubDriver struct {
	mu    sync.Mutex
	calls map[string][]map[string]any
}

// stubName returns a unique name, because the engine looks for drivers in one directory of the
// host.
func stubName() string { return fmt.Sprintf("runner-test-%d", os.Getpid()) }

func newStubDriver(t *testing.T) *stubDriver {
	t.Helper()
	const dir = "/run/docker/plugins"
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, stubName()+".sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	d := &stubDriver{calls: map[string][]map[string]any{}}
	s := &http.Server{Handler: d}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close(); <-done; _ = os.Remove(path) })
	return d
}

func (d *stubDriver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in map[string]any
	_ = json.NewDecoder(r.Body).Decode(&in)
	call := strings.TrimPrefix(r.URL.Path, "/NetworkDriver.")
	d.mu.Lock()
	d.calls[call] = append(d.calls[call], in)
	d.mu.Unlock()
	w.Header().Set("Content-Type", "application/vnd.docker.plugins.v1.1+json")
	out := map[string]any{}
	switch call {
	case "/Plugin.Activate":
		out["Implements"] = []string{"NetworkDriver"}
	case "GetCapabilities":
		out["Scope"] = "local"
	case "CreateEndpoint":
		out["Interface"] = map[string]any{}
	case "Join":
		out["InterfaceName"], out["DisableGatewayService"] = map[string]any{}, true
	}
	_ = json.NewEncoder(w).Encode(out)
}

func (d *stubDriver) seen(call string) []map[string]any {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.calls[call]
}

func (f *fixture) testAttach(t *testing.T, d *stubDriver) {
	ing := runnertest.Network("ingressid", "ingress", 4096, "10.255.0.0/16", true)
	ov := runnertest.Network("ovid", "ov", 4097, "10.0.1.0/24", false)
	task := runnertest.MeshTask("mesh1", map[string]protocol.Network{"10.255.0.9/16": ing, "10.0.1.9/24": ov}, "10.255.0.9/16", "10.0.1.9/24")
	task.Task.Spec.ContainerSpec.DNSConfig = &swarm.DNSConfig{Search: []string{"a.example"}}
	id := f.run(t, task)
	res, err := f.engine.api.ContainerInspect(f.ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	nets := res.Container.NetworkSettings.Networks
	if len(nets) != 2 || nets["ingress"].IPAddress.String() != "10.255.0.9" || nets["ov"].IPAddress.String() != "10.0.1.9" {
		t.Errorf("networks %+v", nets)
	}
	if got, err := os.ReadFile(res.Container.ResolvConfPath); !strings.Contains(string(got), "search a.example\n") || len(res.Container.Mounts) != 0 {
		t.Errorf("resolv.conf %q, %v, mounts %+v; want the engine's file with the task's search list", got, err, res.Container.Mounts)
	}
	for _, e := range d.seen("CreateEndpoint") {
		if o, _ := e["Options"].(map[string]any); o[netopt.Task] != "mesh1" {
			t.Errorf("endpoint without its task: %v", e)
		}
	}
	var vnis []any
	for _, n := range d.seen("CreateNetwork") {
		o, _ := n["Options"].(map[string]any)
		g, _ := o["com.docker.network.generic"].(map[string]any)
		vnis = append(vnis, g[netopt.VNI], g[netopt.Network], g[netopt.Mesh])
	}
	if got := fmt.Sprint(vnis); got != "[4096 ingressid true 4097 ovid <nil>]" {
		t.Errorf("networks were created with %s", got)
	}
	f.testPruneNetworks(t, id, ov)
	f.testNameConflict(t)
	f.testBesideSwarm(t)
}

// testBesideSwarm checks that beside a Docker swarm, the engine can have a network of the cluster
// and another one with the same name, whichever comes first.
func (f *fixture) testBesideSwarm(t *testing.T) {
	beside := networks.New(f.Engine, f.Describer, networks.Config{Driver: stubName(), BesideSwarm: true}, nil, f.log)
	first := runnertest.Network("shopid", "shop", 4201, "10.0.11.0/24", false)
	if err := beside.EnsureNetwork(f.ctx, first); err != nil {
		t.Fatal(err)
	}
	_, err := f.engine.api.NetworkCreate(f.ctx, "shop", client.NetworkCreateOptions{
		Driver: stubName(), IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix("10.0.12.0/24")}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	beside.ForgetNetworks() // as after a restart
	second := runnertest.Network("shop2id", "shop", 4202, "10.0.11.0/25", false)
	for _, n := range []protocol.Network{first, second} {
		if err := beside.EnsureNetwork(f.ctx, n); err != nil {
			t.Error(err)
		}
	}
	res, err := f.engine.api.NetworkList(f.ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("name", "shop")})
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, n := range res.Items {
		names = append(names, n.Name)
		if _, err := f.engine.api.NetworkRemove(f.ctx, n.ID, client.NetworkRemoveOptions{}); err != nil {
			t.Error(err)
		}
	}
	slices.Sort(names)
	if got := fmt.Sprint(names); got != "[shop shop.shop2id]" { // the second one replaces the first one, whose subnet it has
		t.Errorf("networks %s", got)
	}
}

// testNameConflict uses a cluster network with the name of one of the engine's own networks.
func (f *fixture) testNameConflict(t *testing.T) {
	n := runnertest.Network("takenid", "none", 4200, "10.0.9.0/24", false)
	task := runnertest.MeshTask("taken1", map[string]protocol.Network{"10.0.9.9/24": n}, "10.0.9.9/24")
	id := f.run(t, task)
	res, err := f.engine.api.ContainerInspect(f.ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	on := res.Container.NetworkSettings.Networks["none.takenid"]
	if on == nil || on.IPAddress.String() != "10.0.9.9" {
		t.Errorf("the task is on %v", res.Container.NetworkSettings.Networks)
	}
	if err := f.Remove(f.ctx, id); err != nil {
		t.Error(err)
	}
	if _, err := f.engine.api.NetworkRemove(f.ctx, "none.takenid", client.NetworkRemoveOptions{}); err != nil {
		t.Error(err)
	}
}

// testPruneNetworks checks that networks remain while they are in use, and that a network of a
// removed cluster network with the same name is replaced.
func (f *fixture) testPruneNetworks(t *testing.T, user string, ov protocol.Network) {
	if err := f.PruneNetworks(f.ctx, []string{"ingressid"}); !errdefs.IsUnavailable(err) {
		t.Errorf("pruned a network in use: %v", err)
	}
	names := func() string {
		res, err := f.engine.api.NetworkList(f.ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("driver", stubName())})
		if err != nil {
			t.Fatal(err)
		}
		out := map[string]string{}
		for _, n := range res.Items {
			out[n.Name] = n.Labels[netopt.Network]
		}
		return fmt.Sprint(out)
	}
	if got := names(); got != "map[ingress:ingressid ov:ovid]" {
		t.Errorf("a network in use was removed: %s", got)
	}
	again := ov
	again.ID, again.VNI = "ovid2", 4098
	if err := f.networks.EnsureNetwork(f.ctx, again); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "conflicts with") {
		t.Errorf("old network in use: %v", err)
	}
	heir := again
	heir.ID, heir.Name, heir.VNI = "heirid", "heir", 4099
	if err := f.networks.EnsureNetwork(f.ctx, heir); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "conflicts with") {
		t.Errorf("another network has the subnet of the old one, which is in use: %v", err)
	}
	if err := f.Remove(f.ctx, user); err != nil {
		t.Fatal(err)
	}
	if files, _ := os.ReadDir(f.cfg.TaskDir); len(files) != 0 {
		t.Errorf("files left: %v", files)
	}
	var wg sync.WaitGroup
	for range 8 { // engines with API 1.41 would create eight networks
		wg.Go(func() {
			if err := f.networks.EnsureNetwork(f.ctx, again); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if got := names(); got != "map[ingress:ingressid ov:ovid2]" {
		t.Errorf("networks %s", got)
	}
	if err := f.networks.EnsureNetwork(f.ctx, again); err != nil { // creating the network may have taken longer than networks.RequestGrace
		t.Fatal(err)
	}
	if err := f.PruneNetworks(f.ctx, nil); !errdefs.IsUnavailable(err) {
		t.Errorf("pruned a network that was just requested: %v", err)
	}
	if got := names(); !strings.Contains(got, "ovid2") {
		t.Errorf("removed a network that was just requested: %s", got)
	}
	for deadline := time.Now().Add(time.Minute); f.PruneNetworks(f.ctx, nil) != nil; {
		if time.Now().After(deadline) {
			t.Fatal("networks remain in use")
		}
		time.Sleep(50 * time.Millisecond)
	}
	if got := names(); got != "map[]" {
		t.Errorf("not pruned: %s", got)
	}
}
