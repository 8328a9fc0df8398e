package overlay

import (
	"net/netip"
	"testing"
)

func TestEndpointBeyondTheHashTable(t *testing.T) {
	parallel(t)
	l := newLab(t, 2)
	a := l.nodes[0].container().join(userNetwork(1), "10.0.1.2")
	b := l.nodes[1].container().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	for _, known := range [][]*container{{a}, {a, b}} { // b comes when the hash table is full
		s, addr := l.stateOf(a.node, known), netip.MustParseAddr("fd00:0:0:1::1000")
		for range 1 << 16 {
			addr = addr.Next()
			s.Endpoints = append(s.Endpoints, Endpoint{VNI: userNetwork(1).VNI, Addr: addr, Node: b.node.addr})
		}
		a.node.ask(request{Op: "set", State: s})
	}
	l.pings(a.ns, "10.0.1.3")
}
