package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/meshd/meshd/overlay/floating"
)

func TestEgress(t *testing.T) {
	const closed = "{t1 fd00::11 invalid IP invalid IP}"
	for _, c := range []struct {
		label, holder, local string
		remote               int
	}{
		{"edge", "", "{t1 10.255.0.11 198.18.0.2 invalid IP} {t1 fd00::11 198.18.0.2 invalid IP}", 0},
		{"a", "", "{t1 10.255.0.11 198.18.0.1 invalid IP} {t1 fd00::11 198.18.0.1 invalid IP}", 2},
		{"192.0.2.10", "", "{t1 10.255.0.11 198.18.0.2 192.0.2.10} " + closed, 0},
		{"192.0.2.10", "a", "{t1 10.255.0.11 198.18.0.1 192.0.2.10} " + closed, 2},
		{"192.0.2.11", "", "{t1 10.255.0.11 invalid IP 192.0.2.11} " + closed, 2},
		{"192.0.2.12", "", "{t1 10.255.0.11 invalid IP 192.0.2.12} " + closed, 0},
		{"removed", "", "{t1 10.255.0.11 invalid IP invalid IP} " + closed, 0},
		{",", "", "{t1 10.255.0.11 invalid IP invalid IP} " + closed, 0},
	} {
		in := fixture()
		mesh := &in.Networks[0]
		in.Nodes[1].Hostname, in.Holders = "edge", map[netip.Addr]string{addr("192.0.2.10"): c.holder}
		in.Settings.Floating = []floating.Address{
			{Addr: addr("192.0.2.10"), Last: floating.Ownership{Node: "b"}}, {Addr: addr("192.0.2.11"), Candidates: []string{"a"}},
		}
		mesh.Endpoints[0].Addrs = append(mesh.Endpoints[0].Addrs, addr("fd00::11"))
		for i := range mesh.Endpoints {
			mesh.Endpoints[i].Egress = c.label
		}
		got := Compile(in).Overlay.Exits
		if fmt.Sprint(got.Local) != "["+c.local+"]" || len(got.Remote) != c.remote || len(got.Unbound) > 0 {
			t.Errorf("%q, held by %q: %+v, want %s and %d remote tasks", c.label, c.holder, got, c.local, c.remote)
		}
		if !slices.Contains(got.Direct, addr("192.0.2.10")) || !slices.Contains(got.Direct, addr("198.18.0.2")) {
			t.Errorf("direct addresses %v, want the nodes and the floating ones", got.Direct)
		}
	}
}

func TestTaskOfRemovedServiceIsNotUnbound(t *testing.T) {
	in := fixture()
	before := Compile(in).Overlay.Exits.Unbound
	in.Networks[0].Services = nil
	if after := Compile(in).Overlay.Exits.Unbound; !slices.Equal(before, []string{"t1"}) || len(after) > 0 {
		t.Errorf("unbound with the service %v, and without it %v; want t1 and none", before, after)
	}
}
