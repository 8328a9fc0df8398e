package plan

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// withDevices makes this node the entry, and puts the service into the stack shop. The devices begin at 10.160.0.4.
func withDevices(all ...protocol.Device) Input {
	in := fixture()
	in.Networks[1].Services[0].Labels = map[string]string{store.StackLabel: "shop"}
	in.VPN.Entry, in.VPN.PrivateKey, in.VPN.Range.Prefix = in.Self, make([]byte, 32), netip.MustParsePrefix("10.160.0.0/18")
	for i, d := range all {
		d.ID, d.Addr = fmt.Sprint(i), in.VPN.Range.At(4+i)
		in.VPN.Devices = append(in.VPN.Devices, d)
	}
	return in
}

func TestConfinedDevice(t *testing.T) {
	shop := []string{"shop"}
	for network, want := range map[string]int{"shop_default": 1, "shared": 1, "bank_default": 0, "shopping_default": 0} {
		in := withDevices(protocol.Device{Stacks: shop}, protocol.Device{Stacks: shop, Confined: true, Granted: []string{"shared"}})
		in.Networks[1].Name = network
		out := Compile(in)
		free, confined := out.Gateway.Clients[0], out.Gateway.Clients[1]
		if zones := out.DNS.Clients[confined.Addr].Zones; len(free.Scopes) != 1 || len(confined.Scopes) != want || len(zones) != want {
			t.Errorf("%s: scopes %v, want one; if confined, %v and zones %v, want %d", network, free.Scopes, confined.Scopes, zones, want)
		}
	}
}

// A task on two networks must respond to each device through a network of that device.
func TestRoutesToDevices(t *testing.T) {
	in := withDevices(protocol.Device{Networks: []string{"Front", "back"}}, protocol.Device{Networks: []string{"back"}})
	in.Networks = append(in.Networks, protocol.Network{ID: "n2", Name: "back", VNI: 4098})
	expect := func(when, want string) {
		t.Helper()
		all := Compile(in).Overlay.Networks
		if got := fmt.Sprint(all[1].Ranges[0].Parts, all[2].Ranges[0].Parts); got != want {
			t.Errorf("%s: the parts are %s, want %s", when, got, want)
		}
	}
	expect("a task on one network", "[] []")
	task := &in.Tasks[0].Task
	task.NetworksAttachments = append(task.NetworksAttachments, swarm.NetworkAttachment{Network: swarm.Network{ID: "n2"}})
	expect("a task on both", "[10.160.0.4/32] []")
}

func TestWildcardPort(t *testing.T) {
	for address, want := range map[string]uint16{":80": 80, "0.0.0.0:80": 80, "[::]:443": 443, "192.0.2.1:80": 0, "localhost:80": 0, "": 0} {
		if got := WildcardPort(address); got != want {
			t.Errorf("%q: got %d, want %d", address, got, want)
		}
	}
}
