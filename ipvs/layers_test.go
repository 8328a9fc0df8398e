package ipvs_test

import (
	"path/filepath"
	"testing"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ipvstest"
)

func TestLayersConform(t *testing.T) {
	for name, leads := range map[string]bool{"led inside": true, "led on the node": false} {
		t.Run(name, func(t *testing.T) {
			ipvstest.Conform(t, func(t *testing.T) func() ipvstest.Holder {
				marker := filepath.Join(t.TempDir(), "marker")
				return func() ipvstest.Holder {
					return ipvs.Layers{Node: &ipvstest.Fake{}, Inside: &ipvstest.Fake{}, Leads: leads, Marker: marker}
				}
			})
		})
	}
}

// When Inside is disabled, the services that an earlier process left in containers are removed, and only once.
func TestLayersRemoveFormerServicesInContainers(t *testing.T) {
	inside := &ipvstest.Fake{}
	b := ipvs.Layers{Node: &ipvstest.Fake{}, Inside: inside, Leads: true, Marker: filepath.Join(t.TempDir(), "marker")}
	s := (&ipvstest.FakeRig{}).State()
	s.Clients = []ipvs.Client{{Addrs: []ipvs.ClientAddr{{VNI: 1, Addr: s.Services[0].Backends[0].Addr}}}}
	services := func() int {
		held, err := inside.Held()
		if err != nil {
			t.Fatal(err)
		}
		return len(held.Services)
	}
	for _, c := range []struct {
		leads, left bool
		inside      int
	}{{true, true, 1}, {false, false, 0}, {true, true, 1}} {
		b.Leads = c.leads
		sets := inside.Sets()
		for range 2 {
			if err := b.Set(s); err != nil {
				t.Fatal(err)
			}
		}
		if services() != c.inside || b.Left() != c.left {
			t.Errorf("led inside: %v; %d services there, left: %v", c.leads, services(), b.Left())
		}
		if n := inside.Sets() - sets; !c.leads && n != 1 {
			t.Errorf("taken away %d times", n)
		}
	}
}

// Node protects containers by their addresses, whichever balancer has the VIPs.
func TestLayersTellTheNodeOfContainers(t *testing.T) {
	node := &ipvstest.Fake{}
	b := ipvs.Layers{Node: node, Inside: &ipvstest.Fake{}, Leads: true, Marker: filepath.Join(t.TempDir(), "marker")}
	s := (&ipvstest.FakeRig{}).State()
	s.Clients = []ipvs.Client{{Addrs: []ipvs.ClientAddr{{VNI: 1, Addr: s.Services[0].Backends[0].Addr}}}}
	if err := b.Set(s); err != nil {
		t.Fatal(err)
	}
	if held, err := node.Held(); err != nil || len(held.Clients) != 1 {
		t.Errorf("the node knows %v, %v", held.Clients, err)
	}
}
