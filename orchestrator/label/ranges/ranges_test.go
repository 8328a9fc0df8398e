package ranges

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func subnet(prefix string) *swarm.IPAMOptions {
	return &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix(prefix)}}}
}

func service(name, networks, value string) *store.Service {
	s := &store.Service{}
	s.ID, s.Spec.Name, s.Spec.Labels = name, name, map[string]string{label.Ranges: value, store.StackLabel: "shop"}
	for n := range strings.FieldsSeq(networks) {
		s.Spec.TaskTemplate.Networks = append(s.Spec.TaskTemplate.Networks, swarm.NetworkAttachmentConfig{Target: n})
	}
	return s
}

func cluster(t *testing.T) *store.Store {
	s, p := storetest.New()
	for i, name := range []string{"front", "shop_back", "sealed1", "sealed2"} {
		n := &store.Network{}
		n.ID, n.Spec.Name, n.IPAMOptions = name, name, subnet(fmt.Sprintf("10.%d.0.0/16", i))
		n.Spec.DriverConfiguration = &swarm.Driver{Name: store.DriverOverlay, Options: map[string]string{store.OptionEncrypted: fmt.Sprint(i > 1)}}
		storetest.Create(t, s, p, n)
	}
	node := &store.Node{DataAddr: netip.MustParseAddr("192.0.2.1")}
	node.ID = "node"
	storetest.Create(t, s, p, node, service("vpn", "front sealed1", "front=10.8.0.0/24,sealed1=10.8.0.0/24,10.0.0.200"))
	return s
}

func TestAdmit(t *testing.T) {
	cluster(t).View(func(v *store.View) {
		for _, c := range []struct{ networks, value, want string }{
			{"front", "10.9.0.0/24, 10.0.0.201", "front 10.9.0.0/24;front 10.0.0.201/32;"},
			{"front shop_back", "10.1.0.8/30,back=10.8.0.0/24", "shop_back 10.1.0.8/30;shop_back 10.8.0.0/24;"},
			{"shop_back", "0.0.0.0/0,10.1.0.9", "shop_back 0.0.0.0/0;shop_back 10.1.0.9/32;"},
			{"front shop_back", "10.9.0.0/24", "several networks"},
			{"host", "10.9.0.0/24", "needs an overlay network"},
			{"front", "back=10.9.0.0/24", `not on an overlay network "back"`},
			{"front", "", "must be an address"},
			{"front", "10.0.0.9/16", "ambiguous"},
			{"front", "224.0.0.18", "multicast"},
			{"front", "::ffff:10.9.0.1", "reserved"},
			{"front", "fd08::/64", "IP version"},
			{"front", "10.9.0.0/24,10.9.0.1", "overlaps 10.9.0.0/24"},
			{"front", "10.0.2.0/23", "at most 256"},
			{"front", "10.1.0.9", "belongs to network shop_back"},
			{"front", "192.0.2.0/24", "address of node"},
			{"front", "10.8.0.128/25", "of service vpn"},
			{"front", "10.0.0.200", "of service vpn"},
			{"sealed2", "10.8.0.0/16", "of service vpn on network sealed1"},
		} {
			added, err := Admit(v, &service("new", c.networks, c.value).Spec, nil)
			var got strings.Builder
			for _, r := range added {
				fmt.Fprintf(&got, "%s %s;", r.Network.ID, r.Prefix)
			}
			if got.String() != c.want && !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%q on %s: %q, %v, want %q", c.value, c.networks, &got, err, c.want)
			}
		}
		if added, err := Admit(v, &service("vpn", "front", "10.8.0.0/16,10.0.0.200").Spec, v.Service("vpn")); len(added) != 1 {
			t.Errorf("a service widens its own range: %v, %v, want one new range", added, err)
		}
		if CheckSubnets(v, subnet("10.8.0.0/16")) == nil || CheckSubnets(v, subnet("10.8.0.0/28")) != nil {
			t.Error("want an error only for the subnet that hides a whole range")
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("10.8.0.0/24, back=fd00::1,::/0")
	f.Fuzz(func(t *testing.T, value string) {
		items, _ := parse(map[string]string{label.Ranges: value})
		for _, it := range items {
			if p := it.prefix; !p.IsValid() || p != p.Masked() || p.Addr().Is4In6() || p.Bits() > 0 && !p.Addr().IsGlobalUnicast() {
				t.Errorf("accepted %s", p)
			}
		}
	})
}
