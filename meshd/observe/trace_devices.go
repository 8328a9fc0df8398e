package observe

import (
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay/wellknown"
)

func findDevice(v View, name string) (container, error) {
	i := slices.IndexFunc(v.Devices, func(d protocol.Device) bool { return d.Name == name })
	if i < 0 || v.Desired.Gateway.Port == 0 {
		return container{}, rpc.Errorf(errdefs.ErrNotFound, `no device %s enters at this node: see "meshctl device ls"`, name)
	}
	return container{name: "device/" + name, device: &v.Devices[i]}, nil
}

// fromDevice follows a packet that leaves the tunnel of a device.
func (t *tracer) fromDevice(host string) {
	d, g := t.from.device, t.view.Desired.Gateway
	t.unseen("device", "%s is %s, and enters at UDP port %d of this node; meshctl device ls shows its handshake", t.from.name, d.Addr, g.Port)
	addrs := t.o.Resolver.Lookup(d.Addr, host).Addrs
	if addr, err := netip.ParseAddr(host); err == nil {
		addrs = []netip.Addr{addr}
	} else if len(addrs) == 0 {
		t.broken("name", "use SERVICE.STACK"+wellknown.DeviceDomain, "%s is no name of anything that %s reaches", host, t.from.name)
	}
	for _, addr := range addrs[:min(len(addrs), maxTraced)] {
		if addr == g.Range.Node() {
			t.trace.Reaches = t.port == 0 || slices.Contains(g.Web, t.port)
			t.unseen("proxy", "%s is this node's HTTP proxy, on the ports %v; meshctl http ls shows its routes", host, g.Web)
			continue
		}
		to, allowed := g.Target(d.Addr, addr)
		i := slices.IndexFunc(t.view.Networks, func(n protocol.Network) bool {
			return slices.ContainsFunc(n.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Contains(to) })
		})
		if !allowed || i < 0 {
			t.broken("gateway", "add a device for its stack or network", "%s is nothing that %s reaches: it is refused", addr, t.from.name)
			continue
		}
		n := t.view.Networks[i]
		t.ok("gateway", "%s stands for %s on network %s (VNI %d)", addr, to, n.Name, n.VNI)
		if t.permitted(n.VNI, d.Addr, to) {
			t.onNetwork(n, to)
		}
	}
}

// toDevice follows a packet to a device, and reports whether the address is one.
func (t *tracer) toDevice(addr netip.Addr) bool {
	i := slices.IndexFunc(t.view.Devices, func(d protocol.Device) bool { return d.Addr == addr })
	if i < 0 {
		return false
	}
	d := t.view.Devices[i]
	for _, own := range t.from.addrs {
		if n := own.network; d.Inbound && !n.Ingress && own.addr.Is4() && d.Reaches(t.from.stack, n.Name) {
			t.ok("network", "%s is device/%s on network %s (VNI %d); the packet leaves from %s", addr, d.Name, n.Name, n.VNI, own.addr)
			if t.permitted(n.VNI, own.addr, addr) {
				t.trace.Reaches = t.rangeOf(n.VNI, addr).Via.IsValid()
				t.unseen("device", "not checked: the gateway and the tunnel; meshctl device ls shows the last handshake")
			}
			return true
		}
	}
	t.broken("device", "add it again with --inbound and this stack", "%s is device/%s, which %s may not call", addr, d.Name, t.from.name)
	return true
}
