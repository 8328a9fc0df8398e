package object

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Objects that are managed through netlink, and the type of their values.
type (
	Sysctl        struct{ Path string }        // string
	VXLAN         struct{}                     // link.VXLAN
	GatewayDevice struct{}                     // Present
	Gateway       struct{ Addr netip.Addr }    // Present
	Port          struct{ ID string }          // Present: the interface is up
	MTU           struct{ ID string }          // int: bytes
	TunnelMTU     struct{}                     // int: bytes
	Neighbour     struct{ Key link.Neighbour } // datapath.MAC
	Route         struct{ To netip.Addr }      // link.Route
	InsideRoute   struct{ To netip.Addr }      // link.Route: to a peer's address inside WireGuard
	NoARP         struct{ ID string }          // datapath.MAC
	Hop           struct{ Key link.HopKey }    // link.Hop: of DriverBridge
	Rule          struct{ Rule link.Rule }     // Present
)

func (Sysctl) rank() rank { return rankSysctl }
func (o Sysctl) put(_ *Kernel, v any) error {
	if have, err := link.Sysctl(o.Path); err != nil || have == "" {
		return err // see AtLeast
	}
	return link.PutSysctl(o.Path, v.(string))
}
func (o Sysctl) remove(*Kernel, any) error     { return nil } // see permanent
func (o Sysctl) describe() (kind, name string) { return "sysctl", "sysctl " + o.Path }

func (VXLAN) rank() rank                         { return rankDevice }
func (VXLAN) put(k *Kernel, v any) error         { return k.Netlink.PutVXLAN(v.(link.VXLAN)) }
func (VXLAN) remove(k *Kernel, _ any) error      { return k.Netlink.DeleteDevice(link.VXLANName) }
func (VXLAN) describe() (kind, name string)      { return "tunnel", "tunnel device" }
func (GatewayDevice) rank() rank                 { return rankDevice }
func (GatewayDevice) put(k *Kernel, _ any) error { return k.Netlink.PutGatewayDevice() }
func (GatewayDevice) remove(k *Kernel, _ any) error {
	return k.Netlink.DeleteDevice(link.GatewayName)
}
func (GatewayDevice) describe() (kind, name string) { return "gateway", "gateway device" }

func (Gateway) rank() rank                   { return rankGateway }
func (o Gateway) put(k *Kernel, _ any) error { return k.Netlink.PutGatewayAddr(o.Addr) }
func (o Gateway) remove(k *Kernel, _ any) error {
	return k.Netlink.DeleteGatewayAddr(o.Addr)
}
func (o Gateway) describe() (kind, name string) {
	return "gateway", "gateway address " + o.Addr.String()
}

func (Port) rank() rank                   { return rankPort }
func (o Port) put(k *Kernel, _ any) error { return k.Netlink.Raise(o.ID) }
func (Port) remove(*Kernel, any) error    { return nil } // removed with the interface
func (o Port) describe() (kind, name string) {
	return "interface", "interface " + link.HostName(o.ID) + " up"
}

func (MTU) rank() rank { return rankMTU }

// put returns no error if only the container refuses the MTU: the node could not acknowledge changes of its networks otherwise.
func (o MTU) put(k *Kernel, v any) error {
	err := k.Netlink.PutMTU(o.ID, v.(int))
	if errors.Is(err, link.ErrRefused) {
		k.log.Warn("container keeps another MTU than its network, and its longer packets are lost", "mtu", v, "error", err)
		return nil
	}
	return err
}
func (MTU) remove(*Kernel, any) error { return nil } // removed with the interface
func (o MTU) describe() (kind, name string) {
	return "mtu", "MTU of interface " + link.HostName(o.ID)
}

func (TunnelMTU) rank() rank { return rankTunnelMTU }
func (TunnelMTU) put(k *Kernel, v any) error {
	if k.EBPF == nil {
		return k.Netlink.PutTunnelMTU(v.(int))
	}
	return k.EBPF.MTU.Put(0, uint32(v.(int)))
}
func (TunnelMTU) remove(k *Kernel, _ any) error {
	if k.EBPF == nil {
		return nil // removed with the device
	}
	return k.EBPF.MTU.Put(0, 0)
}
func (TunnelMTU) describe() (kind, name string) { return "mtu", "MTU of the tunnel" }

func (Neighbour) rank() rank { return rankNeighbour }
func (o Neighbour) put(k *Kernel, v any) error {
	return k.Netlink.PutNeighbour(o.Key, v.(datapath.MAC))
}
func (o Neighbour) remove(k *Kernel, _ any) error { return k.Netlink.DeleteNeighbour(o.Key) }
func (o Neighbour) describe() (kind, name string) {
	return "neighbour", fmt.Sprintf("neighbour %s on device %d", o.Key.Addr, o.Key.Ifindex)
}

func (Route) rank() rank { return rankRoute }
func (o Route) put(k *Kernel, v any) error {
	return k.Netlink.PutRoute(o.To, v.(link.Route))
}
func (o Route) remove(k *Kernel, _ any) error { return k.Netlink.DeleteRoute(o.To) }
func (o Route) describe() (kind, name string) { return "route", "route to " + o.To.String() }

func (InsideRoute) rank() rank { return rankInsideRoute }
func (o InsideRoute) put(k *Kernel, v any) error {
	return k.Netlink.PutRoute(o.To, v.(link.Route))
}
func (o InsideRoute) remove(k *Kernel, _ any) error { return k.Netlink.DeleteRoute(o.To) }
func (o InsideRoute) describe() (kind, name string) {
	return "encryption", "route to a peer inside WireGuard " + o.To.String()
}

func (NoARP) rank() rank { return rankNoARP }
func (o NoARP) put(k *Kernel, v any) error {
	return k.Netlink.Silence(o.ID, v.(datapath.MAC))
}
func (NoARP) remove(*Kernel, any) error { return nil } // removed with the interface, or harmless
func (o NoARP) describe() (kind, name string) {
	return "interface", "MAC address and ARP of interface " + link.HostName(o.ID)
}

func (Hop) rank() rank                      { return rankHop }
func (o Hop) put(k *Kernel, v any) error    { return k.Netlink.PutHop(o.Key, v.(link.Hop)) }
func (o Hop) remove(k *Kernel, _ any) error { return k.Netlink.DeleteHop(o.Key) }
func (o Hop) describe() (kind, name string) {
	return "route", fmt.Sprintf("route to %s in table %d", o.Key.To, o.Key.Table)
}

// HopTo is the route to a container's address.
func HopTo(a netip.Addr) Hop {
	return Hop{link.HopKey{Table: link.Table, To: netip.PrefixFrom(a, a.BitLen())}}
}

func (o Rule) rank() rank {
	switch {
	case !o.Rule.ForEgress():
		return rankRule
	case o.Rule.Mask != 0 && o.Rule.Mark == 0: // it drops unmarked packets, so it follows the table that marks them
		return rankEgressTable + 1
	}
	return rankEgressRoute
}
func (o Rule) put(k *Kernel, _ any) error    { return k.Netlink.PutRule(o.Rule) }
func (o Rule) remove(k *Kernel, _ any) error { return k.Netlink.DeleteRule(o.Rule) }
func (o Rule) describe() (kind, name string) {
	if o.Rule.ForEgress() {
		return "route", fmt.Sprintf("rule %d for routing table %d", o.Rule.Priority, o.Rule.Table)
	}
	if o.Rule.To.IsValid() {
		return "route", fmt.Sprintf("rule for packets to %s", o.Rule.To)
	}
	return "route", fmt.Sprintf("rule for routing table %d", o.Rule.Table)
}

// RequiredSysctls returns the settings below /proc/sys that the overlay needs.
func RequiredSysctls() map[string]string {
	return map[string]string{
		// A packet that a node sends to itself, and that a program redirects to a container, has a local source address.
		"net/ipv4/conf/lo/accept_local": "1",
		// A program redirects answers to sockets that are connected to 127.0.0.1 to lo. Other devices still reject that address.
		"net/ipv4/conf/lo/route_localnet": "1",
	}
}

// neighbours is the number of entries that the kernel's neighbour tables must have room for, of about 500 bytes each.
//
// All network namespaces of a machine share these tables, and each container has an entry for each task that it calls. With the kernel's
// default of 1,024 entries, some dozen busy containers would fill them. The kernel then removes entries of containers (see link.Silence),
// but searches for them again and again.
const neighbours = 1 << 18

// MinSysctls returns minimum values for settings below /proc/sys. Only the machine's own network namespace has these settings.
// Above gc_thresh2, the kernel searches for entries to evict.
func MinSysctls() map[string]int {
	return map[string]int{
		"net/ipv4/neigh/default/gc_thresh2": neighbours / 2, "net/ipv4/neigh/default/gc_thresh3": neighbours,
		"net/ipv6/neigh/default/gc_thresh2": neighbours / 2, "net/ipv6/neigh/default/gc_thresh3": neighbours,
	}
}

// AtLeast returns least instead of a value that is higher, or that the kernel does not have, since both need no change.
func AtLeast(value string, least int) string {
	if n, err := strconv.Atoi(value); value == "" || err == nil && n >= least {
		return strconv.Itoa(least)
	}
	return value
}

func (k *Kernel) readDevices(current Set, idIn func(alias string) (string, bool)) error {
	for path, least := range MinSysctls() {
		value, err := link.Sysctl(path)
		if err != nil {
			return err
		}
		current[Sysctl{path}] = AtLeast(value, least)
	}
	for path := range RequiredSysctls() {
		value, err := link.Sysctl(path)
		if err != nil {
			return err
		}
		current[Sysctl{path}] = value
	}
	devices, err := k.Netlink.Devices()
	if err != nil {
		return err
	}
	for _, d := range devices {
		if !d.Up {
			continue
		}
		switch d.Name {
		case link.VXLANName:
			current[VXLAN{}] = vxlanOf(d)
			if k.EBPF == nil {
				current[TunnelMTU{}] = d.MTU
			}
		case link.GatewayName:
			current[GatewayDevice{}] = Present{}
		}
		if id, ok := idIn(d.Alias); ok && d.IsHost() {
			current[Port{id}], current[MTU{id}] = Present{}, d.MTU
			if d.Silent {
				current[NoARP{id}] = datapath.MAC(d.MAC)
			}
		}
	}
	addrs, err := k.Netlink.GatewayAddrs()
	for a := range addrs {
		current[Gateway{a}] = Present{}
	}
	return err
}

// vxlanOf returns the tunnel device's value. Only DriverBridge sets the MAC.
func vxlanOf(d link.Device) link.VXLAN {
	if d.Silent {
		return link.VXLAN{Port: d.VXLANPort, MAC: d.MAC}
	}
	return link.VXLAN{Port: d.VXLANPort}
}

func (k *Kernel) readRoutes(current Set) error {
	routes, err := k.Netlink.Routes()
	if err != nil {
		return err
	}
	for to, r := range routes {
		if wellknown.IsInside(to) || InsidePrefix6().Contains(to) {
			current[InsideRoute{to}] = r
			continue
		}
		current[Route{to}] = r
	}
	devices, err := k.Netlink.Devices()
	if err != nil {
		return err
	}
	neighbours, err := k.Netlink.Neighbours()
	for n, mac := range neighbours {
		readEgressNeighbour(current, n, devices[n.Ifindex], mac)
		if devices[n.Ifindex].IsHost() {
			current[Neighbour{n}] = datapath.MAC(mac)
		}
	}
	return err
}

// readPolicyRoutes reads the routes and rules of DriverBridge, and the objects for egress.
func (k *Kernel) readPolicyRoutes(current Set) error {
	hops, herr := k.Netlink.Hops()
	for key, h := range hops {
		if key.ForEgress() {
			current[EgressRoute{key}] = h
			continue
		}
		current[Hop{key}] = h
	}
	rules, rerr := k.Netlink.Rules()
	for _, r := range rules {
		current[Rule{r}] = Present{}
	}
	return errors.Join(herr, rerr, k.readEgress(current, rules))
}

// InsidePrefix6 returns the range of the addresses by which probes and multicast relays reach each other inside WireGuard. It is a unique
// local range (RFC 4193). They use packet sockets, so the kernel needs no IPv6.
func InsidePrefix6() netip.Prefix { return netip.MustParsePrefix("fd6d:6573:6877::/48") }
