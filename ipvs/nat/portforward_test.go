package nat

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

// A port on the node's mesh address forwards to one task. Only processes of the node can use it.
func TestPortForwards(t *testing.T) {
	r := newRig(t)
	s := state(nil)
	s.MeshAddr, s.TunnelAddr = netip.MustParseAddr("10.98.0.1"), s.Loopback4()
	r.sh("ip", "-n", r.node, "addr", "add", s.MeshAddr.String()+"/32", "dev", "lo")
	forward := netip.AddrPortFrom(s.MeshAddr, 10001)
	s.Services = append(s.Services, ipvs.Service{
		Key: ipvs.Key{VNI: 1, VIP: s.MeshAddr, Port: forward.Port(), Protocol: ipvs.TCP}, Name: "web",
		Backends: []ipvs.Backend{{Addr: addr4(lastBackend), Port: 80}},
	})
	r.set(s)
	c, err := r.dial(r.node, "tcp", forward)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if n, from, err := ask(c); n != lastBackend || !strings.HasPrefix(fmt.Sprint(from), s.TunnelAddr.String()) || err != nil {
		t.Errorf("the node reached %d from %v, %v", n, from, err)
	}
	if n, _, err := r.call("tcp", forward); err == nil {
		t.Errorf("a client reached %d through the node's forward", n)
	}
}
