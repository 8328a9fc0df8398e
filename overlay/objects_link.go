package overlay

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
)

// Objects that are managed through netlink, and the type of their values.
type (
	sysctlObject     struct{ path string }        // string
	vxlanObject      struct{}                     // link.VXLAN
	gatewayDevObject struct{}                     // present
	gatewayObject    struct{ addr netip.Addr }    // present
	portObject       struct{ id string }          // present: the interface is up
	mtuObject        struct{ id string }          // int: bytes
	tunnelMTUObject  struct{}                     // int: bytes
	neighbourObject  struct{ key link.Neighbour } // datapath.MAC
	routeObject      struct{ to netip.Addr }      // link.Route
	insideRoute      struct{ to netip.Addr }      // link.Route: to a peer's address inside WireGuard
	noARPObject      struct{ id string }          // datapath.MAC
	// Only DriverBridge has the following.
	hopObject  struct{ key link.HopKey } // link.Hop
	ruleObject struct{ rule link.Rule }  // present
)

func (sysctlObject) rank() rank { return rankSysctl }
func (o sysctlObject) put(_ *linuxKernel, v any) error {
	if have, err := link.Sysctl(o.path); err != nil || have == "" {
		return err // see atLeast
	}
	return link.PutSysctl(o.path, v.(string))
}
func (o sysctlObject) remove(*linuxKernel, any) error { return nil } // see permanent
func (o sysctlObject) describe() (kind, name string)  { return "sysctl", "sysctl " + o.path }

func (vxlanObject) rank() rank                           { return rankDevice }
func (vxlanObject) put(k *linuxKernel, v any) error      { return k.netlink.PutVXLAN(v.(link.VXLAN)) }
func (vxlanObject) remove(k *linuxKernel, _ any) error   { return k.netlink.DeleteDevice(link.VXLANName) }
func (vxlanObject) describe() (kind, name string)        { return "tunnel", "tunnel device" }
func (gatewayDevObject) rank() rank                      { return rankDevice }
func (gatewayDevObject) put(k *linuxKernel, _ any) error { return k.netlink.PutGatewayDevice() }
func (gatewayDevObject) remove(k *linuxKernel, _ any) error {
	return k.netlink.DeleteDevice(link.GatewayName)
}
func (gatewayDevObject) describe() (kind, name string) { return "gateway", "gateway device" }

func (gatewayObject) rank() rank                        { return rankGateway }
func (o gatewayObject) put(k *linuxKernel, _ any) error { return k.netlink.PutGatewayAddr(o.addr) }
func (o gatewayObject) remove(k *linuxKernel, _ any) error {
	return k.netlink.DeleteGatewayAddr(o.addr)
}
func (o gatewayObject) describe() (kind, name string) {
	return "gateway", "gateway address " + o.addr.String()
}

func (portObject) rank() rank                        { return rankPort }
func (o portObject) put(k *linuxKernel, _ any) error { return k.netlink.Raise(o.id) }
func (portObject) remove(*linuxKernel, any) error    { return nil } // removed with the interface
func (o portObject) describe() (kind, name string) {
	return "interface", "interface " + link.HostName(o.id) + " up"
}

func (mtuObject) rank() rank { return rankMTU }

// put returns no error if only the container refuses the MTU: the node could not acknowledge changes of its networks otherwise.
func (o mtuObject) put(k *linuxKernel, v any) error {
	err := k.netlink.PutMTU(o.id, v.(int))
	if errors.Is(err, link.ErrRefused) {
		k.cfg.Logger.Warn("container keeps another MTU than its network, and its longer packets are lost", "mtu", v, "error", err)
		return nil
	}
	return err
}
func (mtuObject) remove(*linuxKernel, any) error { return nil } // removed with the interface
func (o mtuObject) describe() (kind, name string) {
	return "mtu", "MTU of interface " + link.HostName(o.id)
}

func (tunnelMTUObject) rank() rank { return rankTunnelMTU }
func (tunnelMTUObject) put(k *linuxKernel, v any) error {
	if k.ebpf == nil {
		return k.netlink.PutTunnelMTU(v.(int))
	}
	return k.ebpf.MTU.Put(0, uint32(v.(int)))
}
func (tunnelMTUObject) remove(k *linuxKernel, _ any) error {
	if k.ebpf == nil {
		return nil // removed with the device
	}
	return k.ebpf.MTU.Put(0, 0)
}
func (tunnelMTUObject) describe() (kind, name string) { return "mtu", "MTU of the tunnel" }

func (neighbourObject) rank() rank { return rankNeighbour }
func (o neighbourObject) put(k *linuxKernel, v any) error {
	return k.netlink.PutNeighbour(o.key, v.(datapath.MAC))
}
func (o neighbourObject) remove(k *linuxKernel, _ any) error { return k.netlink.DeleteNeighbour(o.key) }
func (o neighbourObject) describe() (kind, name string) {
	return "neighbour", fmt.Sprintf("neighbour %s on device %d", o.key.Addr, o.key.Ifindex)
}

func (routeObject) rank() rank { return rankRoute }
func (o routeObject) put(k *linuxKernel, v any) error {
	return k.netlink.PutRoute(o.to, v.(link.Route))
}
func (o routeObject) remove(k *linuxKernel, _ any) error { return k.netlink.DeleteRoute(o.to) }
func (o routeObject) describe() (kind, name string)      { return "route", "route to " + o.to.String() }

func (insideRoute) rank() rank { return rankInsideRoute }
func (o insideRoute) put(k *linuxKernel, v any) error {
	return k.netlink.PutRoute(o.to, v.(link.Route))
}
func (o insideRoute) remove(k *linuxKernel, _ any) error { return k.netlink.DeleteRoute(o.to) }
func (o insideRoute) describe() (kind, name string) {
	return "encryption", "route to a peer inside WireGuard " + o.to.String()
}

func (noARPObject) rank() rank { return rankNoARP }
func (o noARPObject) put(k *linuxKernel, v any) error {
	return k.netlink.Silence(o.id, v.(datapath.MAC))
}
func (noARPObject) remove(*linuxKernel, any) error { return nil } // removed with the interface, or harmless
func (o noARPObject) describe() (kind, name string) {
	return "interface", "MAC address and ARP of interface " + link.HostName(o.id)
}

func (hopObject) rank() rank                           { return rankHop }
func (o hopObject) put(k *linuxKernel, v any) error    { return k.netlink.PutHop(o.key, v.(link.Hop)) }
func (o hopObject) remove(k *linuxKernel, _ any) error { return k.netlink.DeleteHop(o.key) }
func (o hopObject) describe() (kind, name string) {
	return "route", fmt.Sprintf("route to %s in table %d", o.key.To, o.key.Table)
}

// hopTo is the route to a container's address.
func hopTo(a netip.Addr) hopObject {
	return hopObject{link.HopKey{Table: link.Table, To: netip.PrefixFrom(a, a.BitLen())}}
}

func (ruleObject) rank() rank                           { return rankRule }
func (o ruleObject) put(k *linuxKernel, _ any) error    { return k.netlink.PutRule(o.rule) }
func (o ruleObject) remove(k *linuxKernel, _ any) error { return k.netlink.DeleteRule(o.rule) }
func (o ruleObject) describe() (kind, name string) {
	if o.rule.To.IsValid() {
		return "route", fmt.Sprintf("rule for packets to %s", o.rule.To)
	}
	return "route", fmt.Sprintf("rule for routing table %d", o.rule.Table())
}

// requiredSysctls returns the settings below /proc/sys that the overlay needs.
func requiredSysctls() map[string]string {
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

// minSysctls returns minimum values for settings below /proc/sys. Only the machine's own network namespace has these settings.
// Above gc_thresh2, the kernel searches for entries to evict.
func minSysctls() map[string]int {
	return map[string]int{
		"net/ipv4/neigh/default/gc_thresh2": neighbours / 2, "net/ipv4/neigh/default/gc_thresh3": neighbours,
		"net/ipv6/neigh/default/gc_thresh2": neighbours / 2, "net/ipv6/neigh/default/gc_thresh3": neighbours,
	}
}

// atLeast returns least instead of a value that is higher, or that the kernel does not have, since both need no change.
func atLeast(value string, least int) string {
	if n, err := strconv.Atoi(value); value == "" || err == nil && n >= least {
		return strconv.Itoa(least)
	}
	return value
}

func (k *linuxKernel) readDevices(current objects) error {
	for path, least := range minSysctls() {
		value, err := link.Sysctl(path)
		if err != nil {
			return err
		}
		current[sysctlObject{path}] = atLeast(value, least)
	}
	for path := range requiredSysctls() {
		value, err := link.Sysctl(path)
		if err != nil {
			return err
		}
		current[sysctlObject{path}] = value
	}
	devices, err := k.netlink.Devices()
	if err != nil {
		return err
	}
	for _, d := range devices {
		if !d.Up {
			continue
		}
		switch d.Name {
		case link.VXLANName:
			current[vxlanObject{}] = vxlanOf(d)
			if k.ebpf == nil {
				current[tunnelMTUObject{}] = d.MTU
			}
		case link.GatewayName:
			current[gatewayDevObject{}] = present{}
		}
		if a, ok := decodeAlias(d.Alias); ok && d.IsHost() {
			current[portObject{a.ID}], current[mtuObject{a.ID}] = present{}, d.MTU
			if d.Silent {
				current[noARPObject{a.ID}] = datapath.MAC(d.MAC)
			}
		}
	}
	addrs, err := k.netlink.GatewayAddrs()
	for a := range addrs {
		current[gatewayObject{a}] = present{}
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

func (k *linuxKernel) readRoutes(current objects) error {
	routes, err := k.netlink.Routes()
	if err != nil {
		return err
	}
	for to, r := range routes {
		if insidePrefix().Contains(to) {
			current[insideRoute{to}] = r
			continue
		}
		current[routeObject{to}] = r
	}
	devices, err := k.netlink.Devices()
	if err != nil {
		return err
	}
	neighbours, err := k.netlink.Neighbours()
	for n, mac := range neighbours {
		readExitNeighbour(current, n, devices[n.Ifindex], mac)
		if devices[n.Ifindex].IsHost() {
			current[neighbourObject{n}] = datapath.MAC(mac)
		}
	}
	return err
}

// readPolicyRoutes reads the routes and rules of DriverBridge.
func (k *linuxKernel) readPolicyRoutes(current objects) error {
	hops, herr := k.netlink.Hops()
	for key, h := range hops {
		if key.ForExit() {
			current[exitRouteObject{key}] = h
			continue
		}
		current[hopObject{key}] = h
	}
	rules, rerr := k.netlink.Rules()
	for r := range rules {
		current[ruleObject{r}] = present{}
	}
	return errors.Join(herr, rerr)
}
