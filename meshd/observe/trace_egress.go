package observe

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// throughGateway follows a packet to a machine outside if the container has label.Egress, and reports whether that applies.
func (t *tracer) throughGateway(addr netip.Addr) bool {
	mesh, _ := t.view.network(t.held.MeshVNI)
	own, _ := t.from.on(mesh.ID, addr)
	exits := t.view.Desired.Overlay.Exits
	i := slices.IndexFunc(exits.Local, func(e overlay.Exit) bool { return e.Addr == own })
	if i < 0 || slices.Contains(exits.Direct, addr) || addr.IsLinkLocalUnicast() {
		return false
	}
	exit, gateway := exits.Local[i], t.view.node(t.view.Self)
	if at := slices.IndexFunc(t.view.Nodes, func(n protocol.Node) bool { return n.DataAddr == exit.Node }); at >= 0 {
		gateway = t.view.Nodes[at]
	}
	endpoint, _ := t.view.endpoint(mesh.VNI, own)
	setting, source := label.Egress+"="+endpoint.Egress, "an address of that node"
	if exit.Source.IsValid() {
		source = exit.Source.String()
	}
	switch {
	case !exit.Node.IsValid() || own.Is4() != addr.Is4():
		t.broken("egress", "the label needs a name from meshctl node ls, or for each IP version an address from meshctl address ls",
			"%s: there is no gateway for %s: connections are refused", setting, addr)
	case gateway.Down && !gateway.Responds:
		t.broken("egress", "start that node, or change the label", "%s: node %s is down: packets are lost", setting, nodeName(gateway))
	case !t.paths(mesh.VNI, own).Exit:
		t.broken("egress", "an encrypted ingress network needs the data path ebpf on both nodes; meshctl net check shows other causes",
			"%s: the kernel has no route through node %s: connections are refused", setting, nodeName(gateway))
	default:
		t.ok("egress", "%s: the packet leaves through node %s, with %s as its source", setting, nodeName(gateway), source)
		t.leaves()
	}
	return true
}
