package nat

import (
	"net/netip"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

// A node has its ports ready for an address that another machine holds.
func TestProcessesReachTheHolder(t *testing.T) {
	const holder = client
	r, addrs := newRig(t), []netip.Addr{addr4(holder), addr6(holder)}
	s := state(func(svc *ipvs.Service) {
		if svc.Published() {
			svc.Port = 80
		}
	})
	s.NodeAddrs = append(s.NodeAddrs, addrs...)
	r.set(s)
	for _, a := range addrs {
		c, err := r.dial(r.node, "tcp", netip.AddrPortFrom(a, 80))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if n, _, err := ask(c); n != holder || err != nil {
			t.Errorf("%s: the node reached %d, %v; want the holder", a, n, err)
		}
	}
}
