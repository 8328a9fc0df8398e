package runner

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/deploy/placeholder"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestPlanNetworks(t *testing.T) {
	ing, ov := stubNetwork("i", "ingress", 4096, "10.255.0.0/16", true), stubNetwork("o", "ov", 4097, "10.0.1.0/24", false)
	task := meshTask("t", map[string]protocol.Network{"10.255.0.9/16": ing, "10.0.1.9/24": ov}, "10.255.0.9/16", "10.0.1.9/24")
	task.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080, Protocol: "tcp", PublishMode: "ingress"}}}
	p, err := makePlan(task)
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
	mesh := stubNetwork("i", "ingress", 4096, "10.255.0.0/16", true)
	inner, outer := stubNetwork("a", "inner", 4097, "10.0.1.0/24", false), stubNetwork("b", "outer", 4098, "10.0.2.0/24", false)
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
		task := meshTask("t", all, append([]string{"10.255.0.9/16"}, c.on...)...)
		task.WayOut = c.wayOut
		p, err := makePlan(task)
		if err != nil || !slices.Equal(p.Create.HostConfig.DNS, c.want) {
			t.Errorf("%s: DNS servers %v, want %v; %v", name, p.Create.HostConfig.DNS, c.want, err)
		}
	}
}

// The engine numbers interfaces with the same prefix in arbitrary order.
func TestInterfaceNames(t *testing.T) {
	ing, a, b := stubNetwork("i", "ingress", 4096, "10.255.0.0/16", true), stubNetwork("a", "a", 4097, "10.0.1.0/24", false), stubNetwork("b", "b", 4098, "10.0.2.0/24", false)
	for _, tt := range []struct {
		addrs []string
		want  string
	}{
		{[]string{"10.255.0.9/16"}, "ingress:eth"},
		{[]string{"10.255.0.9/16", "10.0.2.9/24"}, "b:eth ingress:mesh"},
		{[]string{"10.255.0.9/16", "10.0.2.9/24", "10.0.1.9/24"}, "b:eth a:eth1 ingress:mesh"},
	} {
		task := meshTask("t", map[string]protocol.Network{"10.255.0.9/16": ing, "10.0.1.9/24": a, "10.0.2.9/24": b}, tt.addrs...)
		p, err := makePlan(task)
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

func TestNetworkOptionsIPVersions(t *testing.T) {
	r := &Runner{cfg: Config{Driver: "meshd"}}
	six := protocol.Subnet{Prefix: netip.MustParsePrefix("fd00::/64"), Gateway: netip.MustParseAddr("fd00::1")}
	dual := stubNetwork("d", "dual", 4097, "10.0.1.0/24", false)
	dual.Subnets = append(dual.Subnets, six)
	o := r.networkOptions(dual)
	addReservedIPv4(&o, dual.VNI)
	if o.EnableIPv4 != nil || o.EnableIPv6 == nil || !*o.EnableIPv6 || len(o.IPAM.Config) != 2 || o.Options[netopt.NoIPv4] != "" {
		t.Errorf("both: %+v", o)
	}
	seen := map[netip.Prefix]uint32{}
	for _, vni := range []uint32{4097, 4098, 1 << 18, 1<<24 - 1} {
		o = r.networkOptions(protocol.Network{VNI: vni, Subnets: []protocol.Subnet{six}})
		if o.EnableIPv4 == nil || *o.EnableIPv4 || !*o.EnableIPv6 || len(o.IPAM.Config) != 1 {
			t.Errorf("IPv6 only: %+v", o)
		}
		addReservedIPv4(&o, vni)
		own := o.IPAM.Config[1].Subnet
		if o.EnableIPv4 != nil || o.Options[netopt.NoIPv4] != "true" || own != own.Masked() || seen[own] != 0 ||
			!netip.MustParsePrefix("240.0.0.0/4").Contains(own.Addr()) {
			t.Errorf("VNI %d: reserved subnet %+v", vni, o)
		}
		seen[own] = vni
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
		task := testTask("t")
		tt.change(&task)
		if _, err := makePlan(task); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
	}
}

func TestPublishOnBridge(t *testing.T) {
	task := testTask("t")
	task.Task.Spec.Networks[0].Target = "bridge"
	task.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
		{TargetPort: 80, PublishedPort: 8080, Protocol: "tcp", PublishMode: "host"}, {TargetPort: 81, Protocol: "tcp", PublishMode: "ingress"}}}
	if _, err := makePlan(task); err == nil || !strings.Contains(err.Error(), "no address on the ingress network") {
		t.Errorf("a port in mode ingress without an address there: %v", err)
	}
	task.Endpoint.Ports = task.Endpoint.Ports[:1]
	p, err := makePlan(task)
	if err != nil || len(p.Create.HostConfig.PortBindings) != 1 || p.Create.HostConfig.NetworkMode != "bridge" {
		t.Fatalf("%+v %v", p.Create.HostConfig, err)
	}
	if b := p.Create.HostConfig.PortBindings[network.MustParsePort("80/tcp")]; len(b) != 1 || b[0].HostIP.IsValid() {
		t.Errorf("published as %+v, not on all addresses of both IP versions", b)
	}
}

func TestTemplates(t *testing.T) {
	task := testTask("id1")
	task.Service.Labels = map[string]string{"tier": "front"}
	p := valuesOf(task)
	for in, want := range map[string]string{
		"plain":                                "plain",
		"{{.Service.Name}}-{{.Task.Slot}}":     "web-1",
		"{{.Task.Name}}":                       "web.1.id1",
		"{{.Node.Hostname}}/{{.Node.ID}}":      "host7/" + testNode,
		`{{index .Service.Labels "tier"}}`:     "front",
		"{{.Service.Labels.tier}}":             "front",
		"{{.Service.ID}} {{.Task.ID | upper}}": "svc1 ID1",
	} {
		if got, err := placeholder.Expand(in, p); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", in, got, err, want)
		}
	}
	task.Task.Slot = 0
	if got := valuesOf(task).Task.Name; got != "web."+testNode+".id1" {
		t.Errorf("global task's name: %s", got)
	}
}

func TestExpandCopiesSpec(t *testing.T) {
	s := swarm.ContainerSpec{Env: []string{"A={{.Task.ID}}"}, Mounts: []mount.Mount{{Source: "v-{{.Task.ID}}",
		VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{"x": "{{.Task.ID}}"},
			DriverConfig: &mount.Driver{Options: map[string]string{"o": "{{.Task.ID}}"}}}}}}
	out, err := placeholder.NewExpander(valuesOf(testTask("id1")), placeholder.MaxSpec, nil).ExpandSpec(s)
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
	task := testTask("id1")
	task.Service.Labels = map[string]string{"a": "x\n10.0.0.9 registry"}
	spec := task.Task.Spec.ContainerSpec
	spec.DNSConfig = &swarm.DNSConfig{Search: []string{"a\nnameserver 10.0.0.9"}, Options: []string{"ndots:1\nb"}}
	p, err := makePlan(task)
	if err != nil {
		t.Fatal(err)
	}
	if h := p.Create.HostConfig; !slices.Equal(h.DNSSearch, []string{"a", "nameserver", "10.0.0.9"}) || !slices.Equal(h.DNSOptions, []string{"ndots:1", "b"}) {
		t.Errorf("search %q, options %q", h.DNSSearch, h.DNSOptions)
	}
	for _, name := range []string{"x\n10.0.0.9 registry", "{{.Service.Labels.a}}"} {
		spec.Hostname = name
		if _, err := makePlan(task); err == nil || !strings.Contains(err.Error(), "has a line break") {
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
