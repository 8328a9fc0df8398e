package ebpf

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

// wide is a container on the maximum number of networks, with an address on each.
func wide(i int) (vni uint32, from string) {
	n := i % clientNetworks
	return uint32(net1 + n), fmt.Sprintf("10.1.%d.66", n)
}

// wideState adds the container, and a virtual IP on each of its networks.
func wideState() ipvs.State {
	s := busyState()
	c := ipvs.Client{}
	for i := range clientNetworks {
		vni, from := wide(i)
		c.Addrs = append(c.Addrs, ipvs.ClientAddr{VNI: vni, Addr: netip.MustParseAddr(from)})
		if vni != net1 {
			s.Services = append(s.Services, ipvs.Service{Key: ipvs.Key{VNI: vni, VIP: netip.MustParseAddr(vip)}, Backends: []ipvs.Backend{backend("10.1.0.2")}})
		}
	}
	s.Clients = []ipvs.Client{c}
	return s
}

// A container has one share of the connections, however many networks it is on.
func TestContainerOnManyNetworksKeepsConnectionsOfOthers(t *testing.T) {
	r := newRigOf(t, ModeAuto, shareConnections)
	r.set(wideState())
	idle := r.begin(20000, 20050)
	idle.goOn("at first")
	r.pass(30)
	idle.goOn("later")
	for i := range 5 * shareConnections {
		vni, addr := wide(i)
		from := fmt.Sprintf("%s:%d", addr, 1024+i)
		to := r.container(vni, tcp(from, vip+":80", syn)).dst.String()
		r.tunnel(vni, nodeB, tcp(to, from, syn|ack))
		r.container(vni, tcp(from, vip+":80", ack))
	}
	idle.goOn("after the flood")
}

// The container's map entry cannot hold all its networks. That must not count as drift.
func TestContainerWithMoreNetworksThanItsEntry(t *testing.T) {
	r := newRig(t)
	s := wideState()
	for i := range 4 {
		s.Clients[0].Addrs = append(s.Clients[0].Addrs, ipvs.ClientAddr{VNI: uint32(net1 + clientNetworks + i), Addr: netip.MustParseAddr("10.1.99.66")})
	}
	c := ipvs.NewReconciler(r.b, ipvs.ReconcilerConfig{})
	for range 2 {
		if err := c.Set(s); err != nil {
			t.Fatal(err)
		}
		if d, err := c.Differences(s); err != nil || len(d) > 0 {
			t.Errorf("differences: %v, %v", d, err)
		}
		r.restart()
		c = ipvs.NewReconciler(r.b, ipvs.ReconcilerConfig{})
	}
}
