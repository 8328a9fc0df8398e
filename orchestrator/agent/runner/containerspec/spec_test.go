package containerspec

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestPlanNetworks(t *testing.T) {
	ing, ov := runnertest.Network("i", "ingress", 4096, "10.255.0.0/16", true), runnertest.Network("o", "ov", 4097, "10.0.1.0/24", false)
	task := runnertest.MeshTask("t", map[string]protocol.Network{"10.255.0.9/16": ing, "10.0.1.9/24": ov}, "10.255.0.9/16", "10.0.1.9/24")
	task.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080, Protocol: "tcp", PublishMode: "ingress"}}}
	p, err := For(task)
	if err != nil {
		t.Fatal(err)
	}
	first := p.Create.NetworkingConfig.EndpointsConfig["ov"]
	if p.Create.HostConfig.NetworkMode != "ov" || first == nil || first.DriverOpts[netopt.Interface] != "eth" ||
		first.IPAMConfig.IPv4Address != netip.MustParseAddr("10.0.1.9") || first.DriverOpts[netopt.Task] != "t" {
		t.Errorf("first network: %+v", p.Create.NetworkingConfig)
	}
	if _, ok := p.Create.Config.ExposedPorts[network.MustParsePort("80/tcp")]; !ok || p.Create.HostConfig.PortBindings != nil {
		t.Errorf("ports %v, bindings %v", p.Create.Config.ExposedPorts, p.Create.HostConfig.PortBindings)
	}
	if len(p.Connect) != 1 || p.Connect[0].Network != "ingress" || !p.Connect[0].Mesh || p.Connect[0].Settings.DriverOpts[netopt.Interface] != netopt.MeshInterface ||
		p.Connect[0].Settings.IPAMConfig.IPv4Address != netip.MustParseAddr("10.255.0.9") || p.Connect[0].Settings.DriverOpts[netopt.Task] != "t" {
		t.Errorf("mesh network: %+v", p.Connect)
	}
}

// For a task without external connectivity, the engine's DNS server forwards queries to meshd's resolver, which refuses them.
func TestNoForwardingFromInternalNetworks(t *testing.T) {
	mesh := runnertest.Network("i", "ingress", 4096, "10.255.0.0/16", true)
	inner, outer := runnertest.Network("a", "inner", 4097, "10.0.1.0/24", false), runnertest.Network("b", "outer", 4098, "10.0.2.0/24", false)
	inner.Internal = true
	all := map[string]protocol.Network{"10.255.0.9/16": mesh, "10.0.1.9/24": inner, "10.0.2.9/24": outer}
	for name, c := range map[string]struct {
		on     []string
		wayOut bool
		want   []netip.Addr
	}{
		"internal network":                 {on: []string{"10.0.1.9/24"}, want: []netip.Addr{netip.MustParseAddr("10.255.0.1")}},
		"also an ordinary one":             {on: []string{"10.0.1.9/24", "10.0.2.9/24"}},
		"only the mesh network":            {},
		"also the engine's with a way out": {on: []string{"10.0.1.9/24"}, wayOut: true},
	} {
		task := runnertest.MeshTask("t", all, append([]string{"10.255.0.9/16"}, c.on...)...)
		task.HasGateway = c.wayOut
		p, err := For(task)
		if err != nil || !slices.Equal(p.Create.HostConfig.DNS, c.want) {
			t.Errorf("%s: DNS servers %v, want %v; %v", name, p.Create.HostConfig.DNS, c.want, err)
		}
	}
}

// The engine numbers interfaces with the same prefix in arbitrary order.
func TestInterfaceNames(t *testing.T) {
	ing, a, b := runnertest.Network("i", "ingress", 4096, "10.255.0.0/16", true), runnertest.Network("a", "a", 4097, "10.0.1.0/24", false), runnertest.Network("b", "b", 4098, "10.0.2.0/24", false)
	for _, tt := range []struct {
		addrs      []string
		eth0, want string
	}{
		{[]string{"10.255.0.9/16"}, "", "ingress:eth"},
		{[]string{"10.255.0.9/16"}, "ingress", "ingress:eth"},
		{[]string{"10.255.0.9/16", "10.0.2.9/24"}, "network", "b:eth ingress:mesh"},
		{[]string{"10.255.0.9/16", "10.0.2.9/24", "10.0.1.9/24"}, "", "b:eth a:eth1 ingress:mesh"},
		{[]string{"10.255.0.9/16", "10.0.2.9/24", "10.0.1.9/24"}, "ingress", "b:eth1 a:eth2 ingress:eth"},
	} {
		task := runnertest.MeshTask("t", map[string]protocol.Network{"10.255.0.9/16": ing, "10.0.1.9/24": a, "10.0.2.9/24": b}, tt.addrs...)
		task.Task.Spec.ContainerSpec.Labels = map[string]string{label.Eth0: tt.eth0}
		p, err := For(task)
		if err != nil {
			t.Fatal(err)
		}
		mode := string(p.Create.HostConfig.NetworkMode)
		got := []string{mode + ":" + p.Create.NetworkingConfig.EndpointsConfig[mode].DriverOpts[netopt.Interface]}
		for _, c := range p.Connect {
			got = append(got, c.Network+":"+c.Settings.DriverOpts[netopt.Interface])
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("got %v, want %s", got, tt.want)
		}
	}
}

func TestPlanErrors(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*agent.Task)
		want   string
	}{
		"no container": {func(t *agent.Task) { t.Task.Spec.ContainerSpec = nil }, "no container spec"},
		"no network":   {func(t *agent.Task) { t.Task.Spec.Networks = nil }, "has no network"},
		"unattached": {func(t *agent.Task) { t.Task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "ov"}} },
			"no address on network ov"},
		"two modes": {func(t *agent.Task) {
			t.Task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}, {Target: "none"}}
		}, "cannot be used together"},
		"no address": {func(t *agent.Task) { t.Attachments = []agent.Attachment{{Network: protocol.Network{Name: "ov"}}} }, "no address on network ov"},
		"template":   {func(t *agent.Task) { t.Task.Spec.ContainerSpec.Env = []string{"A={{.Nope}}"} }, `value of "A": template`},
		"csi": {func(t *agent.Task) {
			t.Task.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeCluster, Target: "/x"}}
		}, "type cluster"},
	} {
		task := runnertest.Task("t")
		tt.change(&task)
		if _, err := For(task); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
	}
}

func TestPublishOnBridge(t *testing.T) {
	task := runnertest.Task("t")
	task.Task.Spec.Networks[0].Target = "bridge"
	task.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
		{TargetPort: 80, PublishedPort: 8080, Protocol: "tcp", PublishMode: "host"}, {TargetPort: 81, Protocol: "tcp", PublishMode: "ingress"}}}
	if _, err := For(task); err == nil || !strings.Contains(err.Error(), "no address on the ingress network") {
		t.Errorf("a port in mode ingress without an address there: %v", err)
	}
	task.Endpoint.Ports = task.Endpoint.Ports[:1]
	p, err := For(task)
	if err != nil || len(p.Create.HostConfig.PortBindings) != 1 || p.Create.HostConfig.NetworkMode != "bridge" {
		t.Fatalf("%+v %v", p.Create.HostConfig, err)
	}
	if b := p.Create.HostConfig.PortBindings[network.MustParsePort("80/tcp")]; len(b) != 1 || b[0].HostIP.IsValid() {
		t.Errorf("published as %+v, not on all addresses of both IP versions", b)
	}
}

func TestTemplates(t *testing.T) {
	task := runnertest.Task("id1")
	task.Service.Labels = map[string]string{"tier": "front"}
	p := ValuesOf(task)
	for in, want := range map[string]string{
		"plain":                                "plain",
		"{{.Service.Name}}-{{.Task.Slot}}":     "web-1",
		"{{.Task.Name}}":                       "web.1.id1",
		"{{.Node.Hostname}}/{{.Node.ID}}":      "host7/" + runnertest.Node,
		`{{index .Service.Labels "tier"}}`:     "front",
		"{{.Service.Labels.tier}}":             "front",
		"{{.Service.ID}} {{.Task.ID | upper}}": "svc1 ID1",
	} {
		if got, err := placeholder.Expand(in, p); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", in, got, err, want)
		}
	}
	task.Task.Slot = 0
	if got := ValuesOf(task).Task.Name; got != "web."+runnertest.Node+".id1" {
		t.Errorf("global task's name: %s", got)
	}
}

func TestExpandCopiesSpec(t *testing.T) {
	s := swarm.ContainerSpec{Env: []string{"A={{.Task.ID}}"}, Mounts: []mount.Mount{{Source: "v-{{.Task.ID}}",
		VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{"x": "{{.Task.ID}}"},
			DriverConfig: &mount.Driver{Options: map[string]string{"o": "{{.Task.ID}}"}}}}}}
	out, err := placeholder.NewExpander(ValuesOf(runnertest.Task("id1")), placeholder.MaxSpec, nil).ExpandSpec(s)
	if err != nil {
		t.Fatal(err)
	}
	v, was := out.Mounts[0].VolumeOptions, s.Mounts[0].VolumeOptions
	if out.Env[0] != "A=id1" || out.Mounts[0].Source != "v-id1" || v.Labels["x"] != "id1" || v.DriverConfig.Options["o"] != "id1" {
		t.Errorf("%+v %+v", out, v)
	}
	if !strings.Contains(s.Env[0]+s.Mounts[0].Source, "{{") || was.Labels["x"] == "id1" || was.DriverConfig.Options["o"] == "id1" {
		t.Error("the task's own spec was modified")
	}
}

// The spec may be from a version of the API that did not reject such text.
func TestControlCharactersInStoredSpec(t *testing.T) {
	task := runnertest.Task("id1")
	task.Service.Labels = map[string]string{"a": "x\n10.0.0.9 registry"}
	spec := task.Task.Spec.ContainerSpec
	spec.DNSConfig = &swarm.DNSConfig{Search: []string{"a\nnameserver 10.0.0.9"}, Options: []string{"ndots:1\nb"}}
	p, err := For(task)
	if err != nil {
		t.Fatal(err)
	}
	if h := p.Create.HostConfig; !slices.Equal(h.DNSSearch, []string{"a", "nameserver", "10.0.0.9"}) || !slices.Equal(h.DNSOptions, []string{"ndots:1", "b"}) {
		t.Errorf("search %q, options %q", h.DNSSearch, h.DNSOptions)
	}
	for _, name := range []string{"x\n10.0.0.9 registry", "{{.Service.Labels.a}}"} {
		spec.Hostname = name
		if _, err := For(task); err == nil || !strings.Contains(err.Error(), "has a line break") {
			t.Errorf("host name %q: %v", name, err)
		}
	}
}

func TestSecurityAndHosts(t *testing.T) {
	got := securityOpts(&swarm.Privileges{
		NoNewPrivileges: true, AppArmor: &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled},
		Seccomp:        &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom, Profile: []byte("{}")},
		SELinuxContext: &swarm.SELinuxContext{User: "u", Level: "l"},
	})
	want := []string{"no-new-privileges=true", "seccomp={}", "apparmor=unconfined", "label=user:u", "label=level:l"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	if got := extraHosts([]string{"1.2.3.4 a b", "", "::1 c"}); !slices.Equal(got, []string{"a:1.2.3.4", "b:1.2.3.4", "c:::1"}) {
		t.Errorf("hosts %q", got)
	}
}

func TestResources(t *testing.T) {
	swap := int64(10)
	r := resources(&swarm.ResourceRequirements{
		Limits: &swarm.Limit{MemoryBytes: 100}, Reservations: &swarm.Resources{MemoryBytes: 200}, SwapBytes: &swap,
	}, nil)
	if r.Memory != 100 || r.MemoryReservation != 0 || r.MemorySwap != 110 || r.PidsLimit != nil {
		t.Errorf("%+v", r)
	}
	for asked, want := range map[int64]int64{5 << 20: 0, 6 << 20: 6 << 20} { // engines reject less
		if r := resources(&swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: asked}}, nil); r.MemoryReservation != want {
			t.Errorf("reservation of %d: got %d, want %d", asked, r.MemoryReservation, want)
		}
	}
}

func TestCheckRequirements(t *testing.T) {
	for _, tc := range []struct{ version, want string }{
		{"1.41", "mount /a: VolumeOptions.Subpath needs an engine with API 1.45"}, {"1.44", "API 1.45"}, {"1.45", ""}, {"1.50", ""}, {"2.0", ""},
	} {
		err := checkRequirements([]requirement{{false, "Other", "9.9"}, {true, "mount /a: VolumeOptions.Subpath", "1.45"}}, tc.version)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.version, err, tc.want)
		}
	}
}

func TestResourceEnv(t *testing.T) {
	task := runnertest.Task("t")
	task.Task.Spec.ContainerSpec.Env = []string{"A=b"}
	named := func(v string) swarm.GenericResource {
		return swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: "gpu", Value: v}}
	}
	task.Task.GenericResources = []swarm.GenericResource{named("u1"), named("u2"),
		{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "ssd", Value: 3}}}
	p, err := For(task)
	if want := []string{"A=b", "DOCKER_RESOURCE_GPU=u1,u2", "DOCKER_RESOURCE_SSD=3"}; err != nil || !slices.Equal(p.Create.Config.Env, want) {
		t.Errorf("%v %v, want %v", p.Create.Config.Env, err, want)
	}
}

func TestPrivilegedTasksNeedPermission(t *testing.T) {
	task := runnertest.Task("t")
	task.Task.Spec.ContainerSpec.Labels = map[string]string{"mesh.devices": "/dev/fuse", "mesh.privileged": "true"}
	p, err := For(task)
	if err != nil || !p.Create.HostConfig.Privileged || len(p.Create.HostConfig.Devices) != 1 || p.Create.HostConfig.Devices[0].CgroupPermissions != "rwm" {
		t.Errorf("%+v %v", p.Create.HostConfig, err)
	}
	if err := p.Check(t.Context(), false, nil); err == nil || !strings.Contains(err.Error(), "--allow-privileged") {
		t.Errorf("%v", err)
	}
	if err := p.Check(t.Context(), true, nil); err != nil {
		t.Error(err)
	}
}

func TestGPUsAndNamespacesNeedPermission(t *testing.T) {
	for text, want := range map[string]string{
		"mesh.devices=gpus=all": `"Count":-1,"DeviceIDs":null,"Capabilities":[["gpu"]]`,
		"mesh.devices=gpu=0 gpu=2 driver=nvidia capability=video option=a=b": `{"Driver":"nvidia","Count":0,"DeviceIDs":["0","2"],"Capabilities":[["video"]],"Options":{"a":"b"}}`,
		"mesh.devices=example.com/gpu=0:1":                                   `"Driver":"cdi","Count":0,"DeviceIDs":["example.com/gpu=0:1"]`,
		"mesh.privileged=pid":                                                `"PidMode":"host","Privileged":false`,
		"mesh.privileged=ipc":                                                `"IpcMode":"host"`,
		"mesh.privileged=uts":                                                `"UTSMode":"host"`,
		"mesh.privileged=cgroup":                                             `"CgroupnsMode":"host"`,
		"mesh.privileged=userns":                                             `"UsernsMode":"host"`,
	} {
		task := runnertest.Task("t")
		key, value, _ := strings.Cut(text, "=")
		task.Task.Spec.ContainerSpec.Labels = map[string]string{key: value}
		p, err := For(task)
		if got, _ := json.Marshal(p.Create.HostConfig); !strings.Contains(string(got), want) {
			t.Fatalf("%s: got %s, %v, want %s", text, got, err, want)
		}
		if p.Check(t.Context(), false, nil) == nil {
			t.Errorf("%s runs without the node's consent", text)
		}
	}
}

func TestPlanLocalNetworks(t *testing.T) {
	lan, br := runnertest.LocalNetwork("lan", ""), runnertest.LocalNetwork("br", "")
	task := runnertest.LocalTask("t", lan, br)
	task.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080, Protocol: "tcp", PublishMode: "host"}}}
	p, err := For(task)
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

	ing, ov := runnertest.Network("i", "ingress", 4096, "10.255.0.0/16", true), runnertest.Network("o", "ov", 4097, "10.0.1.0/24", false)
	both := runnertest.MeshTask("t", map[string]protocol.Network{"10.255.0.9/16": ing, "10.0.1.9/24": ov}, "10.255.0.9/16", "10.0.1.9/24")
	both.Local, both.HasGateway = []protocol.Network{lan}, true
	if p, err = For(both); err != nil {
		t.Fatal(err)
	}
	if len(p.Connect) != 2 || p.Create.HostConfig.NetworkMode != "ov" || p.Connect[0].Network != "lan" || !p.Connect[1].Mesh || p.Connect[1].Settings.DriverOpts[netopt.NoGateway] == "" {
		t.Errorf("beside an overlay network: %+v, %+v", p.Create.HostConfig, p.Connect)
	}
	both.Task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "o"}, {Target: "untold"}}
	if _, err := For(both); err == nil || !strings.Contains(err.Error(), "network untold") {
		t.Errorf("a network that the managers have not sent: %v", err)
	}
	task.Task.Spec.Networks = append(task.Task.Spec.Networks, swarm.NetworkAttachmentConfig{Target: "host"})
	if _, err := For(task); err == nil || !strings.Contains(err.Error(), "cannot be used together") {
		t.Errorf("beside the host's network: %v", err)
	}
}
