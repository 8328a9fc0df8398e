package overlay

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/overlay/nft/firewall"
)

// NodePorts says which ports of this node the host's firewall must accept packets for, and from whom. The ports of WireGuard are
// added. The zero value opens nothing.
type NodePorts struct {
	// Ports are written as firewalls do, such as 2377/tcp.
	Ports []string
	// From are the addresses of the other nodes.
	From []netip.Addr
}

// SetNodePorts opens ports for other nodes, if the host's firewall drops packets by default. It does not depend on Set, since nodes must
// reach each other before they get a state. Run retries what failed.
func (o *Overlay) SetNodePorts(p NodePorts) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.nodePorts = p
	return o.reconcile(false)
}

// OpensNodePorts reports whether some process has opened ports for other nodes on this machine.
func OpensNodePorts() bool {
	ports, _, _, _ := firewall.NodesOf() // there are none after an error
	return ports != ""
}

type (
	nodePortsObject struct{}                  // firewall.NodePorts
	openForObject   struct{ addr netip.Addr } // present
)

func (nodePortsObject) rank() rank { return rankNodePorts }
func (nodePortsObject) put(_ *linuxKernel, v any) error {
	return firewall.PutNodePorts(v.(firewall.NodePorts))
}
func (nodePortsObject) remove(*linuxKernel, any) error { return firewall.DeleteNodePorts() }
func (nodePortsObject) describe() (kind, name string) {
	return "accept", "ports that the host's firewall opens for other nodes"
}

func (openForObject) rank() rank                       { return rankOpenFor }
func (o openForObject) put(*linuxKernel, any) error    { return firewall.PutNode(o.addr) }
func (o openForObject) remove(*linuxKernel, any) error { return firewall.DeleteNode(o.addr) }
func (o openForObject) describe() (kind, name string) {
	return "accept", "opening of the host's firewall for " + o.addr.String()
}

// wantNodePorts marks the packets of other nodes for the rules in the host's firewall.
func wantNodePorts(w objects, host hostInfo) {
	ports := slices.Clone(host.nodePorts.Ports)
	if len(ports) == 0 {
		return
	}
	for _, k := range host.keys {
		ports = append(ports, fmt.Sprintf("%d/udp", k.Port))
	}
	w[nodePortsObject{}] = firewall.NodePorts(strings.Join(ports, " "))
	for _, a := range host.nodePorts.From {
		w[openForObject{a.Unmap().WithZone("")}] = present{}
	}
}

func readNodePorts(current objects) error {
	ports, nodes, there, err := firewall.NodesOf()
	if there {
		current[nodePortsObject{}] = ports
	}
	for _, a := range nodes {
		current[openForObject{a}] = present{}
	}
	return err
}

// OpenToAll estimates whether the host's firewall lets any sender reach a UDP port by one IP version.
func OpenToAll(v6 bool, port uint16) (bool, error) { return firewall.OpenToAll(v6, port) }
