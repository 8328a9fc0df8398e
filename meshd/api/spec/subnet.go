package spec

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
)

// minHostBits is the minimum number of host bits in a subnet. The subnet then has addresses for the gateway and one
// task, besides the first and the last address.
const minHostBits = 2

// optionIPAMSerial is the only option of Docker's IPAM driver. It requests addresses in ascending order, which meshd
// always assigns.
const optionIPAMSerial = "com.docker.network.ipam.serial"

func validateIPAM(given *network.IPAM) error {
	if given == nil {
		return nil
	}
	if given.Driver != "" && given.Driver != "default" {
		return fault.New(http.StatusNotFound, "plugin %q not found", given.Driver)
	}
	names := map[string]bool{}
	for _, c := range given.Config {
		if err := validateIPAMConfig(c); err != nil {
			return err
		}
		for name := range c.AuxAddress {
			if names[name] {
				return fault.Invalid("invalid network config: auxiliary address %q is given twice", name)
			}
			names[name] = true
		}
	}
	return nil
}

// validateIPAMConfig checks a subnet with its gateway, its range and its auxiliary addresses. Most error texts are
// Docker's.
func validateIPAMConfig(c network.IPAMConfig) error {
	invalid := func(format string, args ...any) error {
		return fault.Invalid("invalid network config: "+format, args...)
	}
	switch p := c.Subnet; {
	case !p.IsValid():
		return invalid("a gateway, an ip-range or an auxiliary address needs a subnet that it belongs to")
	case p != p.Masked():
		return invalid("invalid subnet %s: it should be %s", p, p.Masked())
	case p.Addr().BitLen()-p.Bits() < minHostBits:
		return invalid("invalid subnet %s: it has no addresses for tasks; the smallest subnet is /%d", p, p.Addr().BitLen()-minHostBits)
	case p.Bits() == 0, p.Addr().IsMulticast(), p.Addr().IsLoopback(), p.Addr().IsLinkLocalUnicast(), p.Addr().Is4In6():
		return invalid("%s cannot be a subnet: its addresses cannot be used for networks", p)
	}
	if err := validateRange(c.IPRange, c.Subnet); err != nil {
		return err
	}
	if err := validateHost("gateway", c.Gateway, c.Subnet); err != nil {
		return err
	}
	gateway := c.Gateway
	if !gateway.IsValid() {
		gateway = c.Subnet.Addr().Next()
	}
	seen := map[netip.Addr]string{gateway: "the gateway"}
	for _, name := range slices.Sorted(maps.Keys(c.AuxAddress)) {
		a := c.AuxAddress[name]
		if !a.IsValid() {
			return invalid("invalid auxiliary address %q: it is empty", name)
		}
		if err := validateHost(fmt.Sprintf("auxiliary address %q", name), a, c.Subnet); err != nil {
			return err
		}
		if other := seen[a]; other != "" {
			return invalid("invalid auxiliary address %q: %s is %s", name, a, other)
		}
		seen[a] = fmt.Sprintf("auxiliary address %q", name)
	}
	if s, err := ipam.NewSubnet(ipam.SubnetConfig{
		Prefix: c.Subnet, Gateway: c.Gateway, Range: c.IPRange, Reserved: slices.Collect(maps.Values(c.AuxAddress)),
	}); err != nil {
		return invalid("subnet %s: %v", c.Subnet, err)
	} else if used, total := s.Usage(); used == total {
		return invalid("subnet %s has no address for tasks: the gateway and auxiliary addresses use all %d", c.Subnet, total)
	}
	return nil
}

func validateRange(r, subnet netip.Prefix) error {
	switch {
	case !r.IsValid():
		return nil
	case r != r.Masked():
		return fault.Invalid("invalid network config: invalid ip-range %s: it should be %s", r, r.Masked())
	case !subnet.Overlaps(r):
		return fault.Invalid("invalid network config: invalid ip-range %s: parent subnet %s doesn't contain ip-range", r, subnet)
	case r.Bits() < subnet.Bits():
		return fault.Invalid("invalid network config: invalid ip-range %s: CIDR block is bigger than its parent subnet %s", r, subnet)
	}
	return nil
}

// validateHost checks that a host in the subnet can have address a. name describes the address in errors.
func validateHost(name string, a netip.Addr, subnet netip.Prefix) error {
	switch {
	case !a.IsValid():
		return nil
	case !subnet.Contains(a):
		return fault.Invalid("invalid network config: invalid %s %s: parent subnet %s doesn't contain this address", name, a, subnet)
	case a == subnet.Addr() || a.Is4() && !subnet.Contains(a.Next()):
		return fault.Invalid("invalid network config: invalid %s %s: no host can have the first or the last address of subnet %s", name, a, subnet)
	}
	return nil
}

const textOverlap = "invalid pool request: Pool overlaps with other one on this address space"

// CheckSubnets returns an error if the subnets of a new network overlap each other, another network of the swarm, or
// a route of this host.
func CheckSubnets(given *swarm.IPAMOptions, networks []*store.Network, hosts []overlay.HostRoute) error {
	if given == nil {
		return nil
	}
	for i, c := range given.Configs {
		for _, o := range given.Configs[:i] {
			if c.Subnet.Overlaps(o.Subnet) {
				return fault.Invalid("%s: %s overlaps %s of the same network", textOverlap, c.Subnet, o.Subnet)
			}
		}
		for _, n := range networks {
			for _, p := range subnetsOf(n) {
				if c.Subnet.Overlaps(p) {
					return fault.Invalid("%s: %s overlaps %s of network %s", textOverlap, c.Subnet, p, n.Spec.Name)
				}
			}
		}
		for _, r := range hosts {
			if c.Subnet.Overlaps(r.Prefix) {
				return fault.Invalid("%s: %s overlaps a route of this host: %s", textOverlap, c.Subnet, r)
			}
		}
	}
	return nil
}

// CheckNodes returns an error if a subnet of a new bridge or ingress network contains the address of a node. Nodes with a
// task on that network could not reach the node any more.
func CheckNodes(given *swarm.IPAMOptions, nodes []*store.Node) error {
	if given == nil {
		return nil
	}
	for _, c := range given.Configs {
		for _, n := range nodes {
			addrs := []netip.Addr{n.DataAddr}
			if n.ManagerStatus != nil {
				control, _ := netip.ParseAddrPort(n.ManagerStatus.Addr) // may be a host name in simulations
				addrs = append(addrs, control.Addr())
			}
			for _, a := range addrs {
				if c.Subnet.Contains(a.Unmap().WithZone("")) {
					return fault.Invalid("%s: %s contains the address of node %s, %s", textOverlap, c.Subnet, n.Hostname(), a)
				}
			}
		}
	}
	return nil
}

// CheckFloating returns an error if a subnet of a new network contains a floating address, which its containers could then not reach.
func CheckFloating(given *swarm.IPAMOptions, addresses []*store.Address) error {
	if given == nil {
		return nil
	}
	for _, c := range given.Configs {
		for _, a := range addresses {
			if c.Subnet.Contains(a.Addr) {
				return fault.Invalid("%s: %s contains the floating address %s", textOverlap, c.Subnet, a.Addr)
			}
		}
	}
	return nil
}

// subnetsOf returns the subnets that a network has or has requested.
func subnetsOf(n *store.Network) []netip.Prefix {
	var out []netip.Prefix
	for _, o := range []*swarm.IPAMOptions{n.IPAMOptions, n.Spec.IPAMOptions} {
		if o == nil {
			continue
		}
		for _, c := range o.Configs {
			if c.Subnet.IsValid() {
				out = append(out, c.Subnet)
			}
		}
	}
	return out
}
