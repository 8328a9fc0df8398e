package observe

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// rangeOf returns the narrowest range of a network that contains an address. Its prefix is invalid if there is none.
func (t *tracer) rangeOf(vni uint32, addr netip.Addr) (found overlay.Range) {
	for _, n := range t.view.Desired.Overlay.Networks {
		for _, r := range n.Ranges {
			if n.VNI == vni && r.Prefix.Contains(addr) && r.Prefix.Bits() > found.Prefix.Bits() {
				found = r
			}
		}
	}
	return found
}

// second follows a packet to a second address, and reports whether it is one.
func (t *tracer) second(n protocol.Network, addr netip.Addr) bool {
	r := t.rangeOf(n.VNI, addr)
	if r.Prefix.IsSingleIP() {
		t.toHolder(n, r, addr)
	}
	return r.Prefix.IsSingleIP()
}

// routed follows a packet to a range of the container's networks, and reports whether it takes that way.
func (t *tracer) routed(addr netip.Addr) bool {
	for _, own := range t.from.addrs {
		n := own.network
		self, _ := t.view.endpoint(n.VNI, own.addr)
		switch r := t.rangeOf(n.VNI, addr); {
		case !r.Prefix.IsValid() || own.addr.Is4() != addr.Is4():
		case r.Prefix.Bits() == 0:
			t.ok("range", "network %s has a router for %s: the next steps apply unless the container has changed its routes", n.Name, r.Prefix)
		case slices.Contains(r.Routers, self.TaskID):
			t.ok("range", "%s is in %s of the container's own service: the next steps apply unless it has a route for it", addr, label.Ranges)
		default:
			t.ok("network", "%s is routed on network %s (VNI %d); the packet leaves from %s", r.Prefix, n.Name, n.VNI, own.addr)
			if !r.Via.IsValid() || t.permitted(n.VNI, own.addr, addr) {
				t.toHolder(n, r, addr)
			}
			return true
		}
	}
	return false
}

func (t *tracer) toHolder(n protocol.Network, r overlay.Range, addr netip.Addr) {
	e, known := t.view.endpoint(n.VNI, r.Via)
	if !known {
		t.broken("range", "docker service ps shows why its service has no task", "%s is in %s of a service without a task: packets are dropped", addr, label.Ranges)
		return
	}
	t.ok("range", "%s holds %s by its label %s, and must accept or forward the packet", e.Name, r.Prefix, label.Ranges)
	t.path(fmt.Sprintf("%s (%s, %s)", r.Via, e.Name, e.State), t.paths(n.VNI, addr), e, true)
}
