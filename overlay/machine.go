package overlay

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strconv"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/hostroute"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/wireguard"
)

// HasIPv6 reports whether this machine's kernel supports IPv6.
func HasIPv6() bool {
	value, err := link.Sysctl(link.Forwarding6)
	return err == nil && value != ""
}

// HostRoute is a range that the machine reaches without the overlay. A network with
// addresses in this range would cut the machine off from it.
type HostRoute struct {
	Prefix netip.Prefix
	// Device and Gateway say where the route leads. Either may be unset.
	Device  string
	Gateway netip.Addr
	// Table is the routing table, or 0 for the main one.
	Table int
}

// String returns the route in the format of "ip route".
func (r HostRoute) String() string {
	out := r.Prefix.String()
	if r.Gateway.IsValid() {
		out += " via " + r.Gateway.String()
	}
	if r.Device != "" {
		out += " dev " + r.Device
	}
	if r.Table != 0 {
		out += " table " + strconv.Itoa(r.Table)
	}
	return out
}

// Wide reports whether the route covers so much that smaller ranges may be taken out of it, as
// default routes do and those of VPNs (10.0.0.0/8, 0.0.0.0/1).
func (r HostRoute) Wide() bool { return hostroute.Wide(r.Prefix) }

// HostRoutes lists the machine's own routes in the main table, except for default routes.
func HostRoutes() ([]HostRoute, error) {
	all, err := AllHostRoutes()
	return slices.DeleteFunc(all, func(r HostRoute) bool { return r.Table != 0 }), err
}

// AllHostRoutes is like HostRoutes for all routing tables. VPNs often have their own.
func AllHostRoutes() ([]HostRoute, error) {
	netlink, err := link.OpenWithoutFrames()
	if err != nil {
		return nil, err
	}
	defer netlink.Close()
	routes, err := netlink.HostRoutes()
	var out []HostRoute
	for _, r := range routes {
		out = append(out, HostRoute(r))
	}
	return out, err
}

// DeviceOnPort returns the name of the VXLAN or WireGuard device that listens on a UDP port, or "" if it finds none. own reports whether
// the device is the overlay's.
func DeviceOnPort(port uint16) (name string, own bool) {
	netlink, err := link.OpenWithoutFrames()
	if err != nil {
		return "", false
	}
	defer netlink.Close()
	tunnels, _ := netlink.Tunnels() // after an error, no device is known
	for _, t := range tunnels {
		if t.Port == port || t.Port == 0 && wireguard.PortOf(t.Name) == port {
			if name, own = t.Name, t.Own; own {
				break
			}
		}
	}
	return name, own
}

// WatchAddrs calls changed whenever an address of this machine is added or removed. It
// returns when ctx ends or the kernel refuses.
func WatchAddrs(ctx context.Context, changed func()) error { return link.WatchAddrs(ctx, changed) }

// LocalAddrs lists the addresses that this machine accepts packets for, including those that only
// have a local route.
func LocalAddrs() ([]netip.Addr, error) {
	netlink, err := link.OpenWithoutFrames()
	if err != nil {
		return nil, err
	}
	defer netlink.Close()
	return netlink.LocalAddrs()
}

// The following functions test what the kernel supports. They need no Overlay, and leave nothing
// behind. Without privileges they return os.ErrPermission.

// CanRunPrograms returns an error that names the eBPF features which the kernel lacks.
func CanRunPrograms() error { return datapath.Supported() }

// CanTunnel returns an error if the kernel has no VXLAN.
func CanTunnel() error { return link.CanTunnel() }

// CanEncrypt returns an error that says what this machine lacks for WireGuard. inKernel says that
// the kernel has it, so that no extra process is needed.
func CanEncrypt() (inKernel bool, err error) {
	err = link.CanEncrypt()
	if errors.Is(err, link.ErrNoWireGuard) {
		return false, wireguard.CanServe()
	}
	return err == nil, err
}

// CanFilter returns an error if the kernel has no nftables.
func CanFilter() error { return link.InTemporaryNamespace(nft.CanFilter) }

// CanAdmit reports whether the kernel supports Config.Admit.
func CanAdmit() bool { return firewall.CanAdmit() }

// ClosedChains lists the packet filter's chains that drop packets to this machine unless a rule accepts them.
func ClosedChains() ([]string, error) { return firewall.Closed() }

// Gate is a part of the host's firewall that drops packets to this machine by default.
type Gate = firewall.Gate

// Gates lists them, with the ports that they admit.
func Gates() ([]Gate, error) { return firewall.Gates() }

// TakeMetadataRefusals returns and forgets the connections that State.RestrictsMetadata has refused.
func TakeMetadataRefusals() ([]policy.Connection, error) { return nft.TakeMetadataRefusals() }

// OwnedChains lists those of the ClosedChains that only the program which created them can change. They
// also drop what containers need.
func OwnedChains() ([]string, error) {
	f, err := firewall.Read()
	return firewall.Names(f.Owned), err
}

// DenyingChains lists the packet filter's chains in which rules of others reject some packets: those
// for packets to this machine, and those for forwarded packets.
func DenyingChains() (input, forwarded []string, err error) {
	found, err := firewall.Denials()
	return found[firewall.PassesMarked], found[firewall.PassesForwarded], err
}

// DenyingOutputChains is like DenyingChains, for the packets that this machine sends.
func DenyingOutputChains() ([]string, error) {
	found, err := firewall.Denials()
	return found[firewall.PassesSent], err
}

// OpensNodePorts reports whether some process has opened ports for other nodes on this machine.
func OpensNodePorts() bool {
	ports, _, _, _ := firewall.NodesOf() // there are none after an error
	return ports != ""
}

// OpenToAll estimates whether the host's firewall lets any sender reach a UDP port by one IP version.
func OpenToAll(v6 bool, port uint16) (bool, error) { return firewall.OpenToAll(v6, port) }

// DefaultGateways lists the gateways of the machine's IPv4 default routes.
func DefaultGateways() ([]netip.Addr, error) { return link.DefaultGateways() }
