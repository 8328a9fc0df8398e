package plan

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// names returns the fixture, extended with every source of DNS names.
func names() Input {
	in := fixture()
	in.Nodes[0].Hostname, in.Nodes[1].Hostname = "Alpha", "beta"
	n := &in.Networks[1]
	n.Endpoints[0].ContainerID = "0123456789abcdef0123"
	n.Endpoints[0].Hostname = "web" // the service's name, which must still resolve to the virtual IP
	n.Endpoints[1].Hostname = "Second"
	n.Services[0].Labels = map[string]string{"mesh.dns.ttl": "30", "mesh.port.metrics": "9090", "mesh.port.gossip": "7946/udp", "mesh.port.bad": "x"}
	n.Services[0].Exposed = []swarm.PortConfig{{Name: "HTTP", TargetPort: 80}, {TargetPort: 53, Protocol: "udp"}}
	n.Services = append(n.Services, protocol.Service{ID: "s2", Name: "db"})
	n.Endpoints = append(n.Endpoints,
		protocol.Endpoint{TaskID: "t4", ServiceID: "s2", NodeID: "b", Slot: 1, Name: "db.1.t4", Addrs: []netip.Addr{addr("10.0.1.14")}, State: protocol.EndpointDraining},
		protocol.Endpoint{TaskID: "t5", ServiceID: "s2", NodeID: "a", Slot: 1, Name: "db.1.t5", Addrs: []netip.Addr{addr("10.0.1.15")}, State: protocol.EndpointStarting},
	)
	return in
}

// addrsOf returns a name's addresses without the common prefix 10.0.1.
func addrsOf(n dns.Name, known bool) string {
	if !known {
		return "unknown"
	}
	var out []string
	for _, a := range n.Addrs {
		out = append(out, strings.TrimPrefix(a.String(), "10.0.1."))
	}
	return strings.Join(out, " ")
}

func TestNamesOfTasks(t *testing.T) {
	z := Compile(names()).DNS.Zones["n1"]
	for name, want := range map[string]string{
		"web": "2", "www": "2", "tasks.web": "11 12", "all.web": "11 12 13", "all.www": "11 12 13",
		"1.web": "11", "2.www": "12", "3.web": "13", "4.web": "unknown",
		"alpha.web": "11", "beta.web": "12", "beta.www": "12",
		"0123456789ab": "11", "second": "12",
		"db": "", "tasks.db": "", "all.db": "15", "1.db": "15", "alpha.db": "15", "beta.db": "14",
		"db.1.t4": "14", "db.1.t5": "15",
	} {
		n, ok := z.Names[name]
		if got := addrsOf(n, ok); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	for name, want := range map[string]time.Duration{"web": 30 * time.Second, "1.www": 30 * time.Second, "_http._tcp.web": 30 * time.Second, "db": 0} {
		if got := z.Names[name].TTL; got != want {
			t.Errorf("TTL of %s = %v, want %v", name, got, want)
		}
	}
}

// A container that a user started does not add its address to a task's name.
func TestAttachedContainersHaveNoPrecedence(t *testing.T) {
	in := names()
	n := &in.Networks[1]
	for i, aliases := range [][]string{{"second", "0123456789ab", "mine", "web.front"}, {"mine"}} {
		n.Endpoints = append(n.Endpoints, protocol.Endpoint{
			TaskID: fmt.Sprint("a", i), NodeID: "b", Name: fmt.Sprint("by-hand-", i), Aliases: aliases, Addrs: []netip.Addr{addr(fmt.Sprint("10.0.1.", 21+i))}, State: protocol.EndpointServing,
		})
	}
	z := Compile(in).DNS.Zones["n1"]
	if !z.Names["alpha.web"].Fallback || z.Names["1.web"].Fallback || z.Names["web"].Fallback {
		t.Error("only names below a node's hostname must be fallbacks")
	}
	if !z.Names["mine"].Fallback || !z.Names["web.front"].Fallback || z.Names["db.1.t5"].Fallback {
		t.Errorf("fallbacks: %+v, %+v, %+v", z.Names["mine"], z.Names["web.front"], z.Names["db.1.t5"])
	}
	for name, want := range map[string]string{"second": "12", "0123456789ab": "11", "mine": "21 22", "by-hand-0": "21"} {
		n, ok := z.Names[name]
		if got := addrsOf(n, ok); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
}

// Any user with access to a node can start a container on an attachable network. It must not receive traffic that
// a client there sends to a service on another network.
func TestAttachedContainersHaveNoPrecedenceOnOtherNetworks(t *testing.T) {
	in := names()
	in.Networks = append(in.Networks, protocol.Network{ID: "open", Name: "open", VNI: 4098, Endpoints: []protocol.Endpoint{{
		TaskID: "a1", NodeID: "b", Name: "by-hand", Aliases: []string{"web", "second", "mine"}, Addrs: []netip.Addr{addr("10.0.2.9")}, State: protocol.EndpointServing,
	}}})
	task := &in.Tasks[0].Task
	task.NetworksAttachments = slices.Insert(slices.Clone(task.NetworksAttachments), 0, swarm.NetworkAttachment{Network: swarm.Network{ID: "open"}})
	s := dns.New(dns.Config{})
	s.Set(Compile(in).DNS)
	for name, want := range map[string]string{
		"web": "[10.0.1.2]", "second": "[10.0.1.12]", "mine": "[10.0.2.9]", "by-hand": "[10.0.2.9]", "web.open": "[10.0.2.9]",
	} {
		if got := fmt.Sprint(s.Lookup(addr("10.255.0.11"), name).Addrs); got != want {
			t.Errorf("%s = %s, want %s", name, got, want)
		}
	}
}

// A hostname with placeholders for the node's properties resolves to its task only if nothing else has the name.
func TestClaimedHostnames(t *testing.T) {
	in := names()
	in.Nodes = append(in.Nodes, protocol.Node{ID: "gone", Hostname: "gone", Down: true})
	n := &in.Networks[1]
	n.Services = append(n.Services, protocol.Service{ID: "s3", Name: "cache", Aliases: []string{"example.com"}}, protocol.Service{ID: "s4", Name: "queue"})
	for i, e := range []struct{ service, node, hostname string }{
		{"s3", "b", "db"}, {"s3", "b", "www"}, {"s3", "b", "Second"}, {"s3", "b", "0123456789ab"}, // taken
		{"s3", "b", "beta"}, {"s3", "b", "beta"},
		{"s3", "a", "cache-linux"}, {"s3", "b", "cache-linux"},
		{"s3", "a", "n1-1"}, {"s4", "b", "n1-1"}, // two nodes claim it for different services
		{"s3", "a", "n2-1"}, {"s4", "a", "n2-1"},
		{"s3", "a", "n3-1"}, {"s4", "gone", "n3-1"},
	} {
		n.Endpoints = append(n.Endpoints, protocol.Endpoint{
			TaskID: fmt.Sprint("u", i), ServiceID: e.service, NodeID: e.node, Name: fmt.Sprint("u", i), Hostname: e.hostname, HostnameClaimed: true,
			Addrs: []netip.Addr{addr(fmt.Sprint("10.0.1.", 20+i))}, State: protocol.EndpointServing,
		})
	}
	z := Compile(in).DNS.Zones["n1"]
	for name, want := range map[string]string{
		"db": "", "www": "2", "second": "12", "0123456789ab": "11",
		"beta": "24 25", "cache-linux": "26 27", "n1-1": "unknown", "n2-1": "30 31", "n3-1": "32",
		"alpha.cache": "26 28 30 32", "alpha.example.com": "unknown", "tasks.example.com": "20 21 22 23 24 25 26 27 28 30 32",
	} {
		is, known := z.Names[name]
		if got := addrsOf(is, known); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
		if claimed := strings.ContainsAny(name, "-") || name == "beta"; known && is.Fallback != (claimed || name == "alpha.cache") {
			t.Errorf("%s is a fallback: %t", name, is.Fallback)
		}
	}
}

// A node chooses its hostname. If it is db, the node's task of the service web must not become an endpoint of the
// alias db.web of another service, or of a task with the hostname db.web.
func TestHostnamesAddNoTaskToOtherNames(t *testing.T) {
	for _, id := range []string{"s0", "s2"} { // before and after service web, s1
		in := fixture()
		in.Nodes[1].Hostname = "db"
		n := &in.Networks[1]
		n.Services = append(n.Services, protocol.Service{ID: id, Name: "other", Aliases: []string{"db.web"}, VIPs: []netip.Addr{addr("10.0.1.77")}})
		is, known := Compile(in).DNS.Zones["n1"].Names["db.web"]
		if got := addrsOf(is, known); got != "77" || is.Fallback {
			t.Errorf("the alias of service %s has the addresses %s, fallback: %t", id, got, is.Fallback)
		}
		n.Services = n.Services[:1]
		n.Endpoints = append(n.Endpoints, protocol.Endpoint{
			TaskID: "t9", ServiceID: id, NodeID: "a", Name: "other.1.t9", Hostname: "db.web", Addrs: []netip.Addr{addr("10.0.1.78")}, State: protocol.EndpointServing,
		})
		is, known = Compile(in).DNS.Zones["n1"].Names["db.web"]
		if got := addrsOf(is, known); got != "78" || is.Fallback {
			t.Errorf("the hostname of a task of %s has the addresses %s, fallback: %t", id, got, is.Fallback)
		}
	}
}

func TestServiceRecords(t *testing.T) {
	z := Compile(names()).DNS.Zones["n1"]
	for name, want := range map[string]string{
		"_http._tcp.web": "[{web.1.t1 80} {web.2.t2 80}]", "_80._tcp.www": "[{web.1.t1 80} {web.2.t2 80}]",
		"_53._udp.web": "[{web.1.t1 53} {web.2.t2 53}]", "_metrics._tcp.web": "[{web.1.t1 9090} {web.2.t2 9090}]",
		"_7946._udp.web": "[{web.1.t1 7946} {web.2.t2 7946}]", "_bad._tcp.web": "[]", "_http._tcp.db": "[]",
	} {
		if got := fmt.Sprint(z.Names[name].Targets); got != want {
			t.Errorf("%s = %s, want %s", name, got, want)
		}
	}
	for name, n := range z.Names {
		for _, target := range n.Targets {
			if len(z.Names[target.Name].Addrs) == 0 {
				t.Errorf("%s has the target %s, which has no address", name, target.Name)
			}
		}
	}
}

// A service may have many aliases, ports and tasks. All of its names share one list in memory.
func TestAliasesShareTheirLists(t *testing.T) {
	in := names()
	in.Networks[1].Services[0].VIPs = nil
	z := Compile(in).DNS.Zones["n1"]
	for name, alias := range map[string]string{"_http._tcp.web": "_http._tcp.www", "_80._tcp.web": "_http._tcp.www"} {
		if a, b := z.Names[name].Targets, z.Names[alias].Targets; len(a) != 2 || &a[0] != &b[0] {
			t.Errorf("%s and %s do not share their list", name, alias)
		}
	}
	for _, prefix := range []string{"", "tasks.", "all.", "1.", "alpha."} {
		if a, b := z.Names[prefix+"web"].Addrs, z.Names[prefix+"www"].Addrs; len(a) == 0 || &a[0] != &b[0] {
			t.Errorf("%sweb and %[1]swww do not share their list", prefix)
		}
	}
}

// An alias of several services resolves to each of their tasks once, also if the list is long.
func TestServicesWithTheSameAlias(t *testing.T) {
	in := names()
	n := &in.Networks[1]
	want := map[netip.Addr]int{}
	for s := range 10 {
		id := fmt.Sprint("many", s)
		n.Services = append(n.Services, protocol.Service{ID: id, Name: id, Aliases: []string{"all-of-them", "all-of-them"}})
		for i := range 5 * s {
			a := netip.AddrFrom4([4]byte{10, 0, byte(100 + s), byte(i)})
			want[a] = 1
			n.Endpoints = append(n.Endpoints, protocol.Endpoint{
				TaskID: id + fmt.Sprint(i), ServiceID: id, NodeID: "a", Name: id + fmt.Sprint(i), Addrs: []netip.Addr{a}, State: protocol.EndpointServing,
			})
		}
	}
	got := map[netip.Addr]int{}
	z := Compile(in).DNS.Zones["n1"]
	for _, a := range z.Names["all-of-them"].Addrs {
		got[a]++
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if n := len(z.Names["many9"].Addrs); n != 45 {
		t.Errorf("a service has %d addresses of its own, want 45", n)
	}
}

func TestTasksOfADownNodeHaveNoAddress(t *testing.T) {
	in := names()
	in.Nodes[1].Down = true
	z := Compile(in).DNS.Zones["n1"]
	for name, want := range map[string]string{
		"tasks.web": "11", "all.web": "11", "2.web": "", "beta.web": "", "second": "", "web.2.t2": "", "web.1.t1": "11", "1.db": "15",
	} {
		n, ok := z.Names[name]
		if got := addrsOf(n, ok); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
}

func TestLabelledTTL(t *testing.T) {
	for value, want := range map[string]time.Duration{
		"0": dns.NotKept, "0s": dns.NotKept, "500ms": dns.NotKept, "1": time.Second, "2m": 2 * time.Minute,
		"100000000": maxTTL, "-1": 0, "": 0, "soon": 0,
	} {
		if got := labelledTTL(map[string]string{label.DNSTTL: value}); got != want {
			t.Errorf("%q = %v, want %v", value, got, want)
		}
	}
}

func TestNameserversOfTasks(t *testing.T) {
	in := names()
	in.Upstreams = []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:53")}
	in.Tasks[0].Task.Spec.ContainerSpec = &swarm.ContainerSpec{DNSConfig: &swarm.DNSConfig{
		Nameservers: []netip.Addr{addr("192.0.2.53"), {}, addr("2001:db8::53")},
	}}
	got := Compile(in).DNS.Clients[addr("10.255.0.11")].Upstreams
	want := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.53:53"), netip.MustParseAddrPort("[2001:db8::53]:53")}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("upstreams = %v, want %v", got, want)
	}
}

// The resolver alone knows the networks' addresses, so it must not forward reverse queries for them.
func TestSubnetsAreLocal(t *testing.T) {
	in := fixture()
	var want []netip.Prefix
	for _, n := range in.Networks {
		for _, s := range n.Subnets {
			want = append(want, s.Prefix)
		}
	}
	if got := Compile(in).DNS.Ours; len(want) < 2 || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestNamesAreDeterministic(t *testing.T) {
	first := Compile(names()).DNS
	for range 20 {
		if again := Compile(names()).DNS; !reflect.DeepEqual(first, again) {
			t.Fatalf("%+v\nand then\n%+v", first, again)
		}
	}
}

// Queries for other names are refused only if all of a task's networks are internal.
func TestIsolatedClients(t *testing.T) {
	for name, c := range map[string]struct {
		internal []bool // of the networks beside the mesh network
		want     bool
	}{
		"mesh network alone": {nil, false},
		"ordinary":           {[]bool{false}, false},
		"internal":           {[]bool{true}, true},
		"both":               {[]bool{true, false}, false},
		"two internal":       {[]bool{true, true}, true},
	} {
		in := fixture()
		in.Networks = in.Networks[:1]
		task := &in.Tasks[0].Task
		task.NetworksAttachments = task.NetworksAttachments[:1]
		for i, internal := range c.internal {
			n := protocol.Network{ID: fmt.Sprint(i), Name: fmt.Sprint(i), VNI: 5000 + uint32(i), Internal: internal}
			in.Networks = append(in.Networks, n)
			task.NetworksAttachments = append(task.NetworksAttachments, swarm.NetworkAttachment{Network: swarm.Network{ID: n.ID}})
		}
		out := Compile(in)
		if got := out.DNS.Clients[addr("10.255.0.11")].Isolated; got != c.want {
			t.Errorf("%s: isolated %v, want %v", name, got, c.want)
		}
		if got := slices.Contains(out.Overlay.Isolated, "t1"); got != c.want {
			t.Errorf("%s: isolated for the overlay %v, want %v", name, got, c.want)
		}
		in.Tasks[0].HasGateway = true
		if out := Compile(in); out.DNS.Clients[addr("10.255.0.11")].Isolated || len(out.Overlay.Isolated) != 0 || len(out.Overlay.WaysOut) != 1 {
			t.Errorf("%s: isolated although a network of the engine has a route out", name)
		}
	}
}
