package networks

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestAttachedContainer(t *testing.T) {
	onCluster := func(addr string) *network.EndpointSettings {
		return &network.EndpointSettings{
			Aliases: []string{"a", "0123456789ab"}, DriverOpts: map[string]string{netopt.Task: "task1"},
			IPAMConfig: &network.EndpointIPAMConfig{IPv4Address: netip.MustParseAddr(addr)},
		}
	}
	c := container.InspectResponse{
		ID: "0123456789abcdef", Name: "/c", State: &container.State{Running: true},
		HostConfig: &container.HostConfig{PortBindings: network.PortMap{
			network.MustParsePort("80/tcp"): {{HostPort: "8080"}, {HostPort: ""}}, network.MustParsePort("53/udp"): {{HostPort: "53"}},
		}},
		NetworkSettings: &container.NetworkSettings{Networks: map[string]*network.EndpointSettings{"ingress": onCluster("10.255.0.9"), "front": onCluster("10.0.0.9")}},
	}
	networks := map[string]string{"ingress": "z", "front": "f", "other": "o"}
	on := func(id, name, addr string) protocol.AttachedTo {
		return protocol.AttachedTo{ID: id, Name: name, Addrs: []netip.Prefix{netip.MustParsePrefix(addr)}, Aliases: []string{"a"}}
	}
	want := protocol.Attached{
		TaskID: "task1", ContainerID: c.ID, Name: "c", Running: true,
		Networks: []protocol.AttachedTo{on("f", "front", "10.0.0.9/32"), on("z", "ingress", "10.255.0.9/32")},
		Ports: []swarm.PortConfig{
			{Protocol: "tcp", TargetPort: 80, PublishedPort: 8080, PublishMode: "host"},
			{Protocol: "udp", TargetPort: 53, PublishedPort: 53, PublishMode: "host"},
		},
	}
	compare := func(what string) {
		t.Helper()
		got, ok := attachedContainer(c, networks)
		if diff := cmp.Diff(want, got, cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })); diff != "" || !ok {
			t.Errorf("%s (-want +got)\n%s", what, diff)
		}
	}
	compare("on ours")
	c.NetworkSettings.Networks["inner"] = &network.EndpointSettings{}
	want.Beside = true
	compare("on an internal bridge, too")
	delete(c.NetworkSettings.Networks, "inner")
	c.NetworkSettings.Networks["bridge"] = &network.EndpointSettings{Gateway: netip.MustParseAddr("172.17.0.1")}
	want.Ports, want.Beside, want.HasGateway = nil, false, true // the engine publishes them
	compare("on the default bridge, too")
	c.NetworkSettings.Networks["app_default"] = &network.EndpointSettings{}
	want.Beside = true
	compare("on a network with names, too")
	for name := range networks {
		delete(c.NetworkSettings.Networks, name)
	}
	if got, ok := attachedContainer(c, networks); ok {
		t.Errorf("on no cluster network: %+v", got)
	}
}

// A container that publishes all ports must not make the report too large for managers.
func TestLimitPorts(t *testing.T) {
	const most = protocol.MaxAttachedPorts
	all := []protocol.Attached{{Name: "new"}, {Name: "all"}, {Name: "half"}, {Name: "old"}}
	for i, n := range []int{most/2 + 1, 65535, most / 2, 0} {
		all[i].Ports = make([]swarm.PortConfig, n)
	}
	if ignored := limitPorts(all); !slices.Equal(ignored, []string{"all", "new"}) {
		t.Errorf("ignored %v", ignored)
	}
	if len(all[0].Ports)+len(all[1].Ports) != 0 || len(all[2].Ports) != most/2 {
		t.Error("wrong ports are left")
	}
	if ignored := limitPorts(all); len(ignored) > 0 {
		t.Errorf("ignored %v, though all fit", ignored)
	}
}

func TestHasOwnServers(t *testing.T) {
	gateway, own := netip.MustParseAddr("10.255.0.1"), netip.MustParseAddr("192.0.2.53")
	for _, c := range []struct {
		servers []netip.Addr
		want    bool
	}{{nil, false}, {[]netip.Addr{gateway}, false}, {[]netip.Addr{gateway, own}, false}, {[]netip.Addr{own}, true}} {
		if got := hasOwnServers(container.InspectResponse{HostConfig: &container.HostConfig{DNS: c.servers}}, []netip.Addr{gateway}); got != c.want {
			t.Errorf("servers %v: got %v, want %v", c.servers, got, c.want)
		}
	}
}

func TestNetworkOptionsIPVersions(t *testing.T) {
	r := &Manager{cfg: Config{Driver: "meshd"}}
	six := protocol.Subnet{Prefix: netip.MustParsePrefix("fd00::/64"), Gateway: netip.MustParseAddr("fd00::1")}
	dual := runnertest.Network("d", "dual", 4097, "10.0.1.0/24", false)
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
