package allocator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// testCluster is a store with an allocator, in a synctest bubble.
type testCluster struct {
	*testing.T
	store *store.Store
	prop  *storetest.Proposer
	stop  func()
}

func runCluster(t *testing.T, fn func(cl *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		cl := &testCluster{T: t, store: s, prop: prop}
		cl.start()
		c := &store.Cluster{}
		c.ID, c.DefaultAddrPool, c.SubnetSize = "cluster", []netip.Prefix{netip.MustParsePrefix("10.0.0.0/9")}, 24
		cl.create(c, ingressNetwork())
		fn(cl)
		cl.checkConflicts()
		cl.stop()
	})
}

// start starts an allocator, like a new leader.
func (cl *testCluster) start() {
	ctx, cancel := context.WithCancel(cl.Context())
	done := make(chan error)
	loop := New(Config{Store: cl.store, Proposer: cl.prop, Log: slog.New(slog.DiscardHandler)})
	go func() { done <- loop.Run(ctx) }()
	synctest.Wait()
	cl.stop = func() {
		cancel()
		if err := <-done; err != nil {
			cl.Error(err)
		}
	}
}

func ingressNetwork() *store.Network {
	n := newNetwork("ingress", "10.255.0.0/16")
	n.Spec.Ingress, n.VNI = true, 4096
	return n
}

func newNetwork(name string, subnets ...string) *store.Network {
	n := &store.Network{}
	n.ID, n.Spec.Name = "id-"+name, name
	for _, s := range subnets {
		if n.Spec.IPAMOptions == nil {
			n.Spec.IPAMOptions = &swarm.IPAMOptions{}
		}
		n.Spec.IPAMOptions.Configs = append(n.Spec.IPAMOptions.Configs, swarm.IPAMConfig{Subnet: netip.MustParsePrefix(s)})
	}
	return n
}

// uniqueLocalSubnet returns a subnet of the cluster's unique local range.
func uniqueLocalSubnet(n byte) string {
	raw := ipam.UniqueLocal("cluster").Addr().As16()
	raw[7] = n
	return netip.PrefixFrom(netip.AddrFrom16(raw), 64).String()
}

func (cl *testCluster) do(fn func(tx *store.Tx)) {
	cl.Helper()
	storetest.Do(cl, cl.store, cl.prop, fn)
	synctest.Wait()
}

func (cl *testCluster) create(objects ...store.Object) {
	cl.Helper()
	cl.do(func(tx *store.Tx) {
		for _, o := range objects {
			tx.Create(o)
		}
	})
}

// service creates a service and its template.
func (cl *testCluster) service(name string, networks []string, ports ...swarm.PortConfig) {
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name = name, name
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: ports}
	for _, n := range networks {
		s.Spec.TaskTemplate.Networks = append(s.Spec.TaskTemplate.Networks, swarm.NetworkAttachmentConfig{Target: n})
	}
	cl.create(s, &store.Spec{ServiceID: name, Number: 1, Template: s.Spec.TaskTemplate})
}

func (cl *testCluster) tasks(service string, from, to int) {
	var objects []store.Object
	for i := from; i <= to; i++ {
		t := &store.Task{SpecVersion: 1}
		t.ID, t.ServiceID, t.Slot = fmt.Sprintf("%s.%04d", service, i), service, i
		t.DesiredState, t.Status.State = swarm.TaskStateRunning, swarm.TaskStateNew
		objects = append(objects, t)
	}
	cl.create(objects...)
}

func (cl *testCluster) view(fn func(v *store.View)) { cl.store.View(fn) }

// checkConflicts fails the test if two owners have the same address or port.
func (cl *testCluster) checkConflicts() {
	cl.Helper()
	cl.view(func(v *store.View) {
		owner := map[reservation]string{}
		add := func(id string, cs []reservation) {
			for _, c := range cs {
				if other := owner[c]; other != "" {
					cl.Errorf("%s and %s both have %s", other, id, c.addr)
				}
				owner[c] = id
			}
		}
		ports := map[port]string{}
		for _, s := range v.Services() {
			cs, ps := reservationsOfService(s)
			add(s.ID, cs)
			for _, p := range ps {
				if ports[p] != "" && !publish.Apart(s.Spec.Labels, v.Service(ports[p]).Spec.Labels, p.number) {
					cl.Errorf("%s and %s both publish %v", ports[p], s.ID, p)
				}
				ports[p] = s.ID
			}
		}
		for _, t := range v.Tasks() {
			if !tasklife.Ended(t) {
				add(t.ID, reservationsOfTask(t))
			}
		}
	})
}

func (cl *testCluster) count(state swarm.TaskState) (n int) {
	cl.view(func(v *store.View) {
		for _, t := range v.Tasks() {
			if t.Status.State == state {
				n++
			}
		}
	})
	return n
}

func TestNetworks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		n := &store.Node{DataAddr: netip.MustParseAddr("10.0.1.7")}
		n.ID = "node"
		cl.create(n)
		six := newNetwork("six")
		six.Spec.IPv6Enabled = true
		both := newNetwork("both", "fd00:7::/64")
		both.Spec.IPv6Enabled = true
		only := newNetwork("only")
		only.Spec.IPv6Enabled = true
		only.Spec.DriverConfiguration = &swarm.Driver{Options: map[string]string{store.OptionIPv4: "false"}}
		cl.create(newNetwork("a"), newNetwork("b"), newNetwork("given", "10.0.3.0/24"), six)
		cl.create(newNetwork("late"))
		cl.create(both)
		cl.create(only)
		want := map[string]struct {
			subnet string
			vni    uint32
		}{
			"ingress": {"10.255.0.0/16", 4096}, "a": {"10.0.0.0/24", 4097}, "b": {"10.0.2.0/24", 4098},
			"given": {"10.0.3.0/24", 4099}, "six": {"10.0.4.0/24", 4100}, "late": {"10.0.5.0/24", 4101},
			"both": {"fd00:7::/64", 4102}, "only": {uniqueLocalSubnet(1), 4103},
		}
		cl.view(func(v *store.View) {
			for name, want := range want {
				n := v.NetworkByName(name)
				if !n.Ready || n.VNI != want.vni || n.IPAMOptions.Configs[0].Subnet.String() != want.subnet {
					t.Errorf("%s: ready %v, VNI %d, %+v, want %v", name, n.Ready, n.VNI, n.IPAMOptions, want)
					continue
				}
				if g := n.IPAMOptions.Configs[0].Gateway; g != netip.MustParsePrefix(want.subnet).Addr().Next() {
					t.Errorf("%s: gateway %s", name, g)
				}
				if got := n.DriverState.Options[vniOption]; got != fmt.Sprint(want.vni) {
					t.Errorf("%s: option %s", name, got)
				}
			}
			if c := v.NetworkByName("six").IPAMOptions.Configs; len(c) != 2 || c[1].Subnet.Bits() != 64 {
				t.Errorf("IPv6 network: %+v", c)
			}
			if c := v.NetworkByName("six").IPAMOptions.Configs; c[1].Subnet.String() != uniqueLocalSubnet(0) {
				t.Errorf("IPv6 subnet %s", c[1].Subnet)
			}
			if c := v.NetworkByName("both").IPAMOptions.Configs; len(c) != 2 || c[1].Subnet.String() != "10.0.6.0/24" {
				t.Errorf("network of both: %+v", c)
			}
			if c := v.NetworkByName("only").IPAMOptions.Configs; len(c) != 1 {
				t.Errorf("network of IPv6 only: %+v", c)
			}
			if v.Cluster().LastVNI != 4103 {
				t.Errorf("last VNI %d", v.Cluster().LastVNI)
			}
		})
		// An overlapping network waits until the other is removed, and does not affect it.
		cl.create(newNetwork("overlap", "10.0.0.0/23"))
		cl.create(newNetwork("next"))
		cl.view(func(v *store.View) {
			if v.NetworkByName("overlap").Ready {
				t.Error("an overlapping network was allocated")
			}
		})
		cl.do(func(tx *store.Tx) { tx.Remove(tx.NetworkByName("a")) })
		cl.view(func(v *store.View) {
			if n := v.NetworkByName("overlap"); !n.Ready || n.VNI != 4105 {
				t.Errorf("after the other was removed: ready %v, VNI %d", n.Ready, n.VNI)
			}
		})
	})
}

func TestChosenPortsAreNotGrantedToOthers(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.do(func(tx *store.Tx) {
			c := *tx.Cluster()
			c.Level = store.Capability
			tx.Update(&c)
		})
		cl.create(&store.Stack{Name: "bank", Ports: []string{"30000/tcp", "127.0.0.1:30001/tcp", "30003-32767/tcp", "30002/udp", "auto"}})
		cl.service("web", nil, swarm.PortConfig{TargetPort: 80})
		cl.service("waits", nil, swarm.PortConfig{TargetPort: 80})
		own := &store.Service{}
		own.ID, own.Spec.Name, own.Spec.Labels = "own", "own", map[string]string{store.StackLabel: "bank"}
		own.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
		cl.create(own)
		ports := func(id string) (all []swarm.PortConfig) {
			cl.view(func(v *store.View) { all = v.Service(id).Endpoint.Ports })
			return all
		}
		if p := ports("web"); len(p) != 1 || p[0].PublishedPort != 30002 || len(ports("waits")) != 0 || len(ports("own")) != 1 {
			t.Errorf("got %v, %v and %v, want 30002, none, and one for bank", p, ports("waits"), ports("own"))
		}
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Stack("bank")) })
		if len(ports("waits")) != 1 {
			t.Error("a service gets no port after the grant was taken back")
		}
	})
}

func TestServicesAndTasks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("front"), newNetwork("back"))
		cl.service("web", []string{"front", "id-back"}, swarm.PortConfig{TargetPort: 80, PublishedPort: 8080}, swarm.PortConfig{TargetPort: 81})
		cl.service("quiet", []string{"front"})
		cl.service("host", []string{"host"})
		cl.tasks("web", 1, 3)
		cl.tasks("quiet", 1, 1)
		cl.tasks("host", 1, 1)
		cl.view(func(v *store.View) {
			e := v.Service("web").Endpoint
			if len(e.VirtualIPs) != 3 || e.VirtualIPs[0].NetworkID != "id-ingress" || e.Spec.Mode != swarm.ResolutionModeVIP {
				t.Errorf("endpoint %+v", e)
			}
			if p := e.Ports; len(p) != 2 || p[0].PublishedPort != 8080 || p[1].PublishedPort != limits.FirstDynamicPort || p[0].Protocol != "tcp" {
				t.Errorf("ports %+v", p)
			}
			if e := v.Service("quiet").Endpoint; len(e.VirtualIPs) != 1 {
				t.Errorf("service without published ports: %+v", e)
			}
			if e := v.Service("host").Endpoint; !reflect.DeepEqual(e, swarm.Endpoint{}) {
				t.Errorf("service without addresses and ports was changed: %+v", e)
			}
			task := v.Task("web.0002")
			if task.Status.State != swarm.TaskStatePending || task.Status.Message != "pending task scheduling" {
				t.Errorf("status %+v", task.Status)
			}
			var ids []string
			for _, a := range task.NetworksAttachments {
				ids = append(ids, a.Network.ID+" "+fmt.Sprint(a.Addresses[0].Bits()))
			}
			if strings.Join(ids, ",") != "id-ingress 16,id-front 24,id-back 24" {
				t.Errorf("attachments %v", ids)
			}
			if h := v.Task("host.0001"); h.Status.State != swarm.TaskStatePending || len(h.NetworksAttachments) != 0 {
				t.Errorf("host task %+v", h)
			}
		})
		// Removing a network and a port leaves the others unchanged.
		var before swarm.Endpoint
		cl.view(func(v *store.View) { before = v.Service("web").Endpoint })
		cl.do(func(tx *store.Tx) {
			s := *tx.Service("web")
			s.Spec.TaskTemplate.Networks = s.Spec.TaskTemplate.Networks[:1]
			s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: s.Spec.EndpointSpec.Ports[1:]}
			tx.Update(&s)
		})
		cl.view(func(v *store.View) {
			e := v.Service("web").Endpoint
			if len(e.VirtualIPs) != 2 || e.VirtualIPs[1] != before.VirtualIPs[1] || len(e.Ports) != 1 || e.Ports[0] != before.Ports[1] {
				t.Errorf("after the update %+v, before %+v", e, before)
			}
		})
		cl.do(func(tx *store.Tx) {
			s := *tx.Service("web")
			s.Spec.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR}
			tx.Update(&s)
		})
		cl.view(func(v *store.View) {
			if e := v.Service("web").Endpoint; len(e.VirtualIPs) != 0 || len(e.Ports) != 0 {
				t.Errorf("dnsrr: %+v", e)
			}
		})
	})
}

func TestPortConflictBlocksService(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		p := swarm.PortConfig{TargetPort: 80, PublishedPort: 80}
		cl.service("one", nil, p)
		cl.service("two", nil, p)
		cl.service("udp", nil, swarm.PortConfig{TargetPort: 80, PublishedPort: 80, Protocol: "udp"})
		cl.tasks("two", 1, 2)
		cl.tasks("udp", 1, 1)
		cl.view(func(v *store.View) {
			if s := v.Task("two.0001").Status; s.State != swarm.TaskStateNew || s.Err != "port 80/tcp is already published by service one" {
				t.Errorf("status %+v", s)
			}
			if s := v.Task("udp.0001").Status; s.State != swarm.TaskStatePending {
				t.Errorf("status %+v", s)
			}
		})
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Service("one")) })
		if n := cl.count(swarm.TaskStatePending); n != 3 {
			t.Errorf("%d tasks pending after the port was released", n)
		}
		cl.view(func(v *store.View) {
			if s := v.Task("two.0001").Status; s.Err != "" {
				t.Errorf("the error was not cleared: %+v", s)
			}
		})
	})
}

func TestPortOnDifferentAddresses(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		restrict := func(name, addresses string) {
			cl.do(func(tx *store.Tx) {
				s := *tx.Service(name)
				s.Spec.Labels = map[string]string{"mesh.publish": addresses}
				tx.Update(&s)
			})
		}
		has := func(name string, want int) {
			cl.view(func(v *store.View) {
				if got := v.Service(name).Endpoint.Ports; len(got) != want {
					cl.Errorf("service %s has the ports %v, want %d", name, got, want)
				}
			})
		}
		for _, name := range []string{"one", "two", "all"} {
			cl.service(name, nil, swarm.PortConfig{TargetPort: 80, PublishedPort: 80})
		}
		restrict("two", "192.0.2.11")
		has("two", 0)
		restrict("one", "192.0.2.10")
		has("two", 1)
		cl.stop()
		cl.start()
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Service("one")) })
		has("all", 0)
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Service("two")) })
		has("all", 1)
	})
}

func TestExhaustedSubnetIsRetried(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("small", "192.168.7.0/28"))
		cl.service("web", []string{"small"})
		cl.tasks("web", 1, 20)
		// The subnet has 14 host addresses: the gateway, the VIP and 12 tasks.
		if n := cl.count(swarm.TaskStatePending); n != 12 {
			t.Fatalf("%d tasks have addresses", n)
		}
		cl.view(func(v *store.View) {
			if s := v.Task("web.0020").Status; s.Err != "network small (192.168.7.0/28) has no free address: 14 of 14 in use; remove tasks from it, or use a network with a larger subnet" {
				t.Errorf("status %+v", s)
			}
		})
		cl.do(func(tx *store.Tx) {
			failed, gone := *tx.Task("web.0001"), tx.Task("web.0002")
			failed.Status.State = swarm.TaskStateFailed
			tx.Update(&failed)
			tx.Remove(gone)
		})
		if n := cl.count(swarm.TaskStatePending); n != 12 {
			t.Errorf("%d tasks have addresses after two addresses were released", n)
		}
		cl.checkConflicts()
	})
}

// The address options of "docker network create" apply to tasks and VIPs.
func TestNetworkOptions(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		n := newNetwork("given", "10.1.0.0/24", "10.2.0.0/29")
		n.Spec.IPAMOptions.Configs[0].Range = netip.MustParsePrefix("10.1.0.64/29")
		n.Spec.IPAMOptions.Configs[0].Gateway = netip.MustParseAddr("10.1.0.66")
		n.Spec.IPAMOptions.Configs[1].Gateway = netip.MustParseAddr("10.2.0.6")
		n.Aux = map[string]netip.Addr{"printer": netip.MustParseAddr("10.1.0.65"), "router": netip.MustParseAddr("10.2.0.2"), "far": netip.MustParseAddr("10.1.0.9")}
		cl.create(n)
		cl.service("web", []string{"given"})
		cl.tasks("web", 1, 20)
		var got []string
		cl.view(func(v *store.View) {
			got = append(got, v.Service("web").Endpoint.VirtualIPs[0].Addr.String())
			for _, task := range v.TasksOfService("web") {
				for _, a := range task.NetworksAttachments {
					if a.Network.ID == "id-given" {
						got = append(got, a.Addresses[0].String())
					}
				}
			}
			const want = "network given (10.1.0.0/24, range 10.1.0.64/29, 10.2.0.0/29) has no free address: 14 of 14 in use"
			if s := v.Task("web.0020").Status; !strings.HasPrefix(s.Err, want) {
				t.Errorf("status %+v", s)
			}
			c := v.Network("id-given").IPAMOptions.Configs
			if c[0].Range.String() != "10.1.0.64/29" || c[0].Gateway.String() != "10.1.0.66" || c[1].Gateway.String() != "10.2.0.6" {
				t.Errorf("configs %+v", c)
			}
		})
		const want = "10.1.0.64/24 10.1.0.67/24 10.1.0.68/24 10.1.0.69/24 10.1.0.70/24 10.1.0.71/24 10.2.0.1/29 10.2.0.3/29 10.2.0.4/29 10.2.0.5/29"
		if s := strings.Join(got, " "); s != want {
			t.Errorf("addresses %s, want %s", s, want)
		}
	})
}

// If no pool has a free subnet, the network and its tasks report it.
func TestPoolsExhausted(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.do(func(tx *store.Tx) {
			c := *tx.Cluster()
			c.DefaultAddrPool, c.SubnetSize = []netip.Prefix{netip.MustParsePrefix("10.9.0.0/23")}, 24
			tx.Update(&c)
		})
		cl.create(newNetwork("a"), newNetwork("b"))
		cl.create(newNetwork("c"))
		cl.service("web", []string{"c"})
		cl.tasks("web", 1, 1)
		cl.view(func(v *store.View) {
			const want = "no free subnet in the address pools (10.9.0.0/23; 3 subnets in use, 0 nodes and routes to keep clear of)"
			if n := v.NetworkByName("c"); n.Ready || n.Error != want {
				t.Errorf("ready %v, error %q", n.Ready, n.Error)
			}
			if s := v.Task("web.0001").Status; s.Err != "network c: "+want {
				t.Errorf("task %+v", s)
			}
		})
		cl.do(func(tx *store.Tx) { tx.Remove(tx.NetworkByName("a")) })
		cl.view(func(v *store.View) {
			if n := v.NetworkByName("c"); !n.Ready || n.Error != "" || n.IPAMOptions.Configs[0].Subnet.String() != "10.9.0.0/24" {
				t.Errorf("after another was removed: %+v", n)
			}
		})
		if cl.count(swarm.TaskStatePending) != 1 {
			t.Error("the task still waits")
		}
	})
}

func TestDefaultSubnetsAvoidNodesAndRoutes(t *testing.T) {
	prefixes := func(list string) (out []netip.Prefix) {
		for text := range strings.FieldsSeq(list) {
			out = append(out, netip.MustParsePrefix(text))
		}
		return out
	}
	for name, c := range map[string]struct{ pools, node, reported, floating, routes, uses, routed, want string }{
		"no machine in the range yet":  {want: "10.64.0.0/18"},
		"a cloud's subnet":             {node: "10.0.1.7", routes: "10.0.1.0/24", want: "10.64.0.0/18"},
		"a node's address":             {node: "10.65.1.7", want: "10.80.0.0/18"},
		"a floating address":           {floating: "10.65.1.7/32", want: "10.80.0.0/18"},
		"the routes of another node":   {reported: "10.70.0.0/16,junk,10.80.0.0/12", want: "10.96.0.0/18"},
		"another table or a resolver":  {uses: "10.64.0.2/32", want: "10.80.0.0/18"},
		"a route to the whole range":   {uses: "10.0.0.0/8 0.0.0.0/1", want: "10.64.0.0/18"},
		"wide routes to all its parts": {node: "10.0.1.7", uses: "10.0.0.0/9 10.128.0.0/9", want: "10.1.0.0/18"},
		"only the size is given":       {pools: "10.0.0.0/8", node: "10.0.1.7", want: "10.64.0.0/24"},
		"the user's pool":              {pools: "10.0.0.0/16", node: "10.0.1.7", routes: "10.0.0.0/24", uses: "10.0.2.0/24", want: "10.0.3.0/24"},
		"a router's range":             {pools: "10.0.0.0/16", routed: "10.0.0.0/23", want: "10.0.2.0/24"},
		"a pool within another table":  {pools: "10.0.0.0/16", uses: "10.0.0.0/16", want: "10.0.0.0/24"},
	} {
		cluster := &store.Cluster{}
		cluster.ID, cluster.DefaultAddrPool, cluster.SubnetSize = "cluster", prefixes(c.pools), 24
		n := &store.Node{}
		n.ID, n.Description.Engine.Labels = "node", map[string]string{label.Networks: c.reported}
		n.DataAddr, _ = netip.ParseAddr(c.node)
		s, prop := storetest.New()
		cluster.Level = store.Capability
		storetest.Create(t, s, prop, cluster, n)
		for _, p := range prefixes(c.floating) {
			a := &store.Address{}
			a.Addr = p.Addr()
			storetest.Create(t, s, prop, a)
		}
		l := New(Config{
			Store: s, Proposer: prop, Log: slog.New(slog.DiscardHandler),
			HostRoutes: func() ([]netip.Prefix, error) { return prefixes(c.routes), nil },
			HostUses:   func() ([]netip.Prefix, error) { return prefixes(c.routes + " " + c.uses), nil },
		})
		storetest.Do(t, s, prop, func(tx *store.Tx) {
			last := uint32(4096)
			l.Reset(tx.View)
			l.allocs.setRanges("vpn", prefixes(c.routed))
			next, err := l.allocs.allocateNetwork(newNetwork("a"), &last, l.avoidedPrefixes(tx))
			if err != nil || next.IPAMOptions.Configs[0].Subnet.String() != c.want {
				t.Errorf("%s: %+v, %v; want %s", name, next, err, c.want)
			}
		})
	}
}

// Only as many blocked tasks are retried as there are free addresses. In the end all free
// addresses must be used, whichever of the two networks was exhausted.
func TestTasksWaitForTwoNetworks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("a", "10.1.0.0/28"), newNetwork("b", "10.2.0.0/28"))
		cl.service("both", []string{"a", "b"})
		cl.service("a", []string{"a"})
		cl.service("b", []string{"b"})
		cl.tasks("a", 1, 5)
		cl.tasks("b", 1, 9)
		cl.tasks("both", 1, 40) // 6 addresses are free in a, and 2 in b
		pending := func() (n int) {
			cl.view(func(v *store.View) {
				for _, t := range v.TasksOfService("both") {
					if t.Status.State == swarm.TaskStatePending {
						n++
					}
				}
			})
			return n
		}
		if n := pending(); n != 2 {
			t.Fatalf("%d tasks have addresses, want 2", n)
		}
		cl.do(func(tx *store.Tx) {
			for _, t := range tx.TasksOfService("b") {
				tx.Remove(t)
			}
		})
		if n := pending(); n != 6 {
			t.Errorf("%d tasks have addresses, want 6", n)
		}
		cl.do(func(tx *store.Tx) {
			for _, t := range tx.TasksOfService("a") {
				tx.Remove(t)
			}
		})
		if n := pending(); n != 11 {
			t.Errorf("%d tasks have addresses, want 11", n)
		}
	})
}

func TestUnknownNetwork(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.service("web", []string{"later"})
		cl.tasks("web", 1, 1)
		cl.view(func(v *store.View) {
			if s := v.Task("web.0001").Status; s.Err != "network later not found" {
				t.Errorf("status %+v", s)
			}
		})
		cl.create(newNetwork("later"))
		if cl.count(swarm.TaskStatePending) != 1 {
			t.Error("the task still waits")
		}
	})
}

func TestNewLeaderContinues(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("front"))
		cl.service("web", []string{"front"}, swarm.PortConfig{TargetPort: 80})
		cl.tasks("web", 1, 50)
		cl.stop()
		cl.tasks("web", 51, 100)
		cl.service("other", []string{"front"}, swarm.PortConfig{TargetPort: 80})
		cl.create(newNetwork("more"))
		cl.start()
		if n := cl.count(swarm.TaskStatePending); n != 100 {
			t.Errorf("%d tasks have addresses", n)
		}
		cl.view(func(v *store.View) {
			if n := v.NetworkByName("more"); !n.Ready || n.VNI != 4098 || n.IPAMOptions.Configs[0].Subnet.String() != "10.0.1.0/24" {
				t.Errorf("%+v", n)
			}
		})
	})
}

// A new leader must not first reuse what was released last.
func TestNewLeaderDoesNotReuseLastReleased(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("gone"))
		cl.create(newNetwork("front"))
		cl.service("web", []string{"front"})
		cl.tasks("web", 1, 3)
		time.Sleep(time.Second)
		cl.tasks("web", 4, 5)
		cl.do(func(tx *store.Tx) {
			ended := *tx.Task("web.0005")
			ended.Status.State = swarm.TaskStateFailed
			tx.Update(&ended)
			tx.Remove(tx.Task("web.0001"))
			tx.Remove(tx.NetworkByName("gone"))
		})
		cl.stop()
		cl.start()
		cl.create(newNetwork("next"))
		cl.tasks("web", 6, 6)
		cl.view(func(v *store.View) {
			if a := v.Task("web.0006").NetworksAttachments[1].Addresses[0]; a.String() != "10.0.1.8/24" {
				t.Errorf("a new task has %s", a) // .2 is the VIP, and .3 to .7 belonged to the other tasks
			}
			if s := v.NetworkByName("next").IPAMOptions.Configs[0].Subnet; s.String() != "10.0.2.0/24" {
				t.Errorf("a new network has %s", s)
			}
		})
	})
}

// A rejected batch must leave no trace in the allocations.
func TestRejectedBatchIsRolledBack(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("small", "192.168.7.0/28"))
		cl.service("web", []string{"small"})
		n := 0
		cl.prop.Refuse(func(b store.Batch) error {
			if b.Changes[0].Action != store.Update {
				return nil
			}
			if n++; n <= 10 {
				return store.ErrSequence
			}
			if n <= 12 {
				return errors.New("no quorum")
			}
			return nil
		})
		cl.tasks("web", 1, 12)
		<-time.After(time.Minute)
		if got := cl.count(swarm.TaskStatePending); got != 12 {
			t.Errorf("%d tasks have addresses", got)
		}
	})
}
