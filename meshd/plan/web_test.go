package plan

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

// servedFixture is fixture with a service that is routed by host name and publishes no port. Its image exposes port 8000.
func servedFixture() Input {
	in := fixture()
	labels := map[string]string{"mesh.http.host": "shop.example.com", "mesh.http.api.host": "api.example.com", "mesh.http.api.port": "9000", "team": "a"}
	mesh := &in.Networks[0]
	mesh.Services = []protocol.Service{{ID: "s1", Name: "web", Labels: labels, Created: time.Unix(7, 0)}}
	for i := range mesh.Endpoints[:2] {
		mesh.Endpoints[i].Exposed = []uint16{8000}
	}
	in.Tasks[0].Service.Labels = labels
	return in
}

func TestNoForwardToPortThatRefusesProxy(t *testing.T) {
	for from, want := range map[string]int{"none": 0, "http-proxy:9000": 1, "192.0.2.0/24:8000": 1, "http-proxy": 2, "node": 2} {
		rules, _ := policy.ParseFrom(from)
		for audit, want := range map[bool]int{false: want, true: 2} {
			in := servedFixture()
			in.Networks[0].Services[0].Policy = policy.Policy{From: policy.Side{Closed: true, Rules: rules}, Audit: audit}
			if got := Compile(in).Web[0].Tasks[0].Forwards; len(got) != want {
				t.Errorf("%s, audit %v: got %v, want %d forwards", from, audit, got, want)
			}
		}
	}
}

func TestTasksServedByHost(t *testing.T) {
	in := servedFixture()
	out := Compile(in)
	own := addr("10.255.0.1")
	forward := func(task string, port string) netip.AddrPort {
		return netip.AddrPortFrom(own, out.Forwards[task+"/"+port])
	}
	want := []routing.Service{{
		ID: "s1", Name: "web", Created: time.Unix(7, 0),
		Labels: map[string]string{"mesh.http.host": "shop.example.com", "mesh.http.api.host": "api.example.com", "mesh.http.api.port": "9000"},
		Tasks: []routing.Task{
			{ID: "t1", Name: "web.1.t1", Local: true, Weight: 1, Port: 8000, Forwards: map[uint16]netip.AddrPort{8000: forward("t1", "8000"), 9000: forward("t1", "9000")}},
			{ID: "t2", Name: "web.2.t2", Weight: 1, Port: 8000, Forwards: map[uint16]netip.AddrPort{8000: forward("t2", "8000"), 9000: forward("t2", "9000")}},
		},
	}}
	if diff := cmp.Diff(want, out.Web, cmpopts.EquateComparable(netip.AddrPort{})); diff != "" {
		t.Errorf("services for the proxy (-want +got):\n%s", diff)
	}
	behind := map[netip.AddrPort]ipvs.Backend{}
	for _, s := range out.IPVS.Services {
		if out.IPVS.IsPortForward(s.Key) {
			behind[netip.AddrPortFrom(s.VIP, s.Port)] = s.Backends[0]
		}
	}
	wantBehind := map[netip.AddrPort]ipvs.Backend{
		forward("t1", "8000"): {Addr: addr("10.255.0.11"), Port: 8000, Local: true}, forward("t1", "9000"): {Addr: addr("10.255.0.11"), Port: 9000, Local: true},
		forward("t2", "8000"): {Addr: addr("10.255.0.12"), Port: 8000}, forward("t2", "9000"): {Addr: addr("10.255.0.12"), Port: 9000},
	}
	if !maps.Equal(behind, wantBehind) {
		t.Errorf("forwards lead to %v, want %v", behind, wantBehind)
	}
	targets := map[ipvs.Target]bool{}
	for _, target := range out.IPVS.Targets {
		targets[target] = true
	}
	if !maps.Equal(targets, map[ipvs.Target]bool{{Addr: addr("10.255.0.11"), Port: 8000, Protocol: ipvs.TCP}: true, {Addr: addr("10.255.0.11"), Port: 9000, Protocol: ipvs.TCP}: true}) {
		t.Errorf("other nodes reach %v", targets)
	}
}

// A task's own node accepts requests for it before the managers know its ports.
func TestPortsOfATaskThatStarts(t *testing.T) {
	in := servedFixture()
	in.Networks[0].Endpoints[0].Exposed, in.Networks[0].Endpoints[0].State = nil, protocol.EndpointStarting
	in.Exposed = map[string][]uint16{"t1": {8000}}
	out := Compile(in)
	if len(out.Web[0].Tasks) != 1 || len(out.IPVS.Targets) != 2 {
		t.Errorf("the proxy has %v, and other nodes reach %v; want only task t2, and both ports of t1", out.Web[0].Tasks, out.IPVS.Targets)
	}
}

func TestTasksThatGetNoRequests(t *testing.T) {
	for name, change := range map[string]func(*Input){
		"draining":         func(in *Input) { in.Networks[0].Endpoints[1].State = protocol.EndpointDraining },
		"unreachable node": func(in *Input) { in.Dead = map[string]bool{"b": true} },
		"weight zero":      func(in *Input) { in.Nodes[1].Labels = map[string]string{"mesh.weight": "0"} },
	} {
		in := servedFixture()
		change(&in)
		tasks := Compile(in).Web[0].Tasks
		if tasks[0].Draining || !tasks[1].Draining || len(tasks[1].Forwards) != 2 {
			t.Errorf("%s: %+v", name, tasks)
		}
	}
}

func TestForwardsStay(t *testing.T) {
	in := servedFixture()
	first := Compile(in).Forwards
	in.Forwards = maps.Clone(first)
	in.Forwards["gone/80"] = firstForward // the proxy may still use it for another task
	for d := firstForward + 1; d <= lastForward-3; d++ {
		in.Forwards["gone/"+string(rune(d))] = uint16(d)
	}
	maps.Copy(in.Forwards, first)
	in.Networks[0].Endpoints[2].State, in.Networks[0].Endpoints[2].Exposed = protocol.EndpointServing, []uint16{80}
	out := Compile(in)
	for k, d := range first {
		if out.Forwards[k] != d {
			t.Errorf("forward %s moved from %d to %d", k, d, out.Forwards[k])
		}
	}
	for _, k := range []string{"t3/80", "t3/9000"} {
		if d := out.Forwards[k]; d < lastForward-2 || d > lastForward {
			t.Errorf("forward %s is %d, want one of the last three, which are free", k, d)
		}
	}
}

// One service with many tasks and host names must not keep all nodes busy. A naive implementation takes ten minutes here.
func TestManyTasksServedByHost(t *testing.T) {
	in := servedFixture()
	var hosts []string
	for i := range route.MaxHosts {
		hosts = append(hosts, fmt.Sprintf("shop-%d.example.com", i))
	}
	labels, mesh := map[string]string{"mesh.http.host": strings.Join(hosts, ",")}, &in.Networks[0]
	mesh.Services, mesh.Endpoints = []protocol.Service{{ID: "s1", Name: "web", Labels: labels}}, nil
	for i := range 50_000 {
		mesh.Endpoints = append(mesh.Endpoints, protocol.Endpoint{
			TaskID: fmt.Sprint("task", i), ServiceID: "s1", NodeID: "b", State: protocol.EndpointServing, Exposed: []uint16{80},
			Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 255, byte(i >> 8), byte(i)})},
		})
	}
	start := time.Now()
	out := Compile(in)
	if took := time.Since(start); took > time.Minute {
		t.Errorf("it took %v", took)
	}
	if len(out.Forwards) != maxForwards {
		t.Errorf("%d tasks have a forward, want %d", len(out.Forwards), maxForwards)
	}
}

func TestDefaultPort(t *testing.T) {
	published := func(ports ...uint32) (out []swarm.PortConfig) {
		for _, p := range ports {
			out = append(out, swarm.PortConfig{TargetPort: p, PublishedPort: 30000 + p, Protocol: "tcp"})
		}
		return append(out, swarm.PortConfig{TargetPort: 53, PublishedPort: 53, Protocol: "udp"})
	}
	for _, c := range []struct {
		published []swarm.PortConfig
		exposed   []uint16
		want      uint16
	}{
		{published(8080), []uint16{80}, 8080},
		{published(9000, 8080), nil, 8080},
		{published(9000, 80), nil, 80},
		{published(), []uint16{443, 3000}, 443},
		{published(), []uint16{22, 80}, 80},
		{published(), nil, 0},
	} {
		if got := DefaultPort(c.published, c.exposed); got != c.want {
			t.Errorf("of published %v and exposed %v ports: %d, want %d", c.published, c.exposed, got, c.want)
		}
	}
}
