package overlay

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/meshd/meshd/overlay/link"
)

// port is a container's interface.
type port struct {
	Attachment
	ifindex int
	// unused says that the container's end is still, or again, in the node's namespace.
	unused bool
	// nsid is the node's number for the namespace that the container's end is in.
	nsid int
	// isolated says that this interface is on the mesh network and the container has no external access.
	isolated bool
	// bound says that it is on the mesh network, and the container reaches the outside only through a gateway; see Exits.
	bound bool
	// filtered says that the node has the stages of network policy.
	filtered bool
}

func (p port) sharesAddress(a Attachment) bool {
	return p.VNI == a.VNI && slices.ContainsFunc(a.Addrs, func(x netip.Prefix) bool { return p.hasAddr(x.Addr()) })
}

func (p port) hasAddr(addr netip.Addr) bool {
	return slices.ContainsFunc(p.Addrs, func(a netip.Prefix) bool { return a.Addr() == addr })
}

// defaultRoutes returns the gateways of the interface's default routes. It returns none if the
// container's default route is on another network.
func (p port) defaultRoutes(s State) []netip.Addr {
	if p.NoGateway {
		return nil
	}
	var out []netip.Addr
	for _, a := range p.Addrs {
		if g := s.gatewayFor(p.VNI, a); g.IsValid() {
			out = append(out, g)
		}
	}
	return out
}

// isolate sets isolated for interfaces on the mesh network whose containers have no external access. These are
// on an internal network, on no ordinary one, and not in State.WaysOut. A container that is only on the mesh
// network has external access, unless State.Isolated says that it should be on an internal network, too.
// Interfaces of one container share its task's ID.
func isolate(s State, ports []port) {
	internal := map[uint32]bool{}
	for _, n := range s.Networks {
		internal[n.VNI] = n.Internal
	}
	type networks struct{ internal, ordinary bool }
	of := make(map[string]networks, len(s.Isolated))
	for _, id := range s.Isolated {
		of[id] = networks{internal: true}
	}
	for _, p := range ports {
		if p.Mesh || p.TaskID == "" {
			continue
		}
		n := of[p.TaskID]
		isInternal, known := internal[p.VNI]
		switch {
		case p.Internal || isInternal:
			n.internal = true
		case known, len(s.Networks) == 0: // before the first state, only the attachment has this information
			n.ordinary = true
		}
		of[p.TaskID] = n
	}
	for i, p := range ports {
		n := of[p.TaskID]
		ports[i].isolated = p.Mesh && n.internal && !n.ordinary && !slices.Contains(s.WaysOut, p.TaskID)
	}
}

func (k *linuxKernel) ports() ([]port, error) {
	devices, err := k.Netlink.Devices()
	return k.portsOf(devices), err
}

// portsOf returns the containers' interfaces among a node's devices, sorted by ID.
func (k *linuxKernel) portsOf(devices map[int]link.Device) []port {
	aliases := make(map[string]Attachment, len(devices))
	defer func() { k.aliases = aliases }()
	names := make(map[string]bool, len(devices))
	for _, d := range devices {
		names[d.Name] = true
	}
	var out []port
	for _, d := range devices {
		if !d.IsHost() {
			continue
		}
		if a, ok := k.attachmentIn(d.Alias); ok {
			aliases[d.Alias] = a
			out = append(out, port{Attachment: a, ifindex: d.Index, unused: names[link.PeerName(a.ID)], nsid: d.NetNsID, filtered: k.filtered})
		}
	}
	slices.SortFunc(out, func(a, b port) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// attachmentIn is like decodeAlias, but faster for the aliases of the last listing.
func (k *linuxKernel) attachmentIn(alias string) (Attachment, bool) {
	if a, ok := k.aliases[alias]; ok {
		return a, true
	}
	return decodeAlias(alias)
}

func (k *linuxKernel) addPort(a Attachment, mtu int) error {
	v, err := vethOf(a, mtu)
	if err != nil {
		return err
	}
	if err := k.Netlink.PutVeth(v); err != nil {
		return err
	}
	return k.Netlink.Silence(a.ID, [6]byte(v.PeerMAC))
}

func (k *linuxKernel) enterPort(a Attachment, namespace *os.File, gateways []netip.Addr) error {
	return k.Netlink.Enter(a.ID, namespace, a.Addrs, gateways)
}

func vethOf(a Attachment, mtu int) (link.Veth, error) {
	alias, err := encodeAlias(a)
	if err != nil {
		return link.Veth{}, err
	}
	mac, err := parseMAC(a.MAC)
	router := routerMAC()
	return link.Veth{
		ID: a.ID, MTU: mtu, HostMAC: net.HardwareAddr(router[:]), PeerMAC: net.HardwareAddr(mac[:]), Alias: alias,
	}, err
}

func (k *linuxKernel) removePort(id string) error { return k.Netlink.DeleteDevice(link.HostName(id)) }

func (k *linuxKernel) namespace(nsid int) (*os.File, error) { return k.Netlink.Namespace(nsid) }
