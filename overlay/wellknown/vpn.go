package wellknown

import (
	"net/netip"
)

const (
	// VPNPort is the default UDP port for devices.
	VPNPort = 51830
	// VPNLink is the node's end of its link to the gateway for devices, and VPNTunnel the gateway's WireGuard interface.
	VPNLink, VPNTunnel = "mesh-vpn", "mesh-vpn-wg"
	// DeviceDomain ends the names that devices resolve, and DeviceSuffix those by which tasks call them.
	DeviceDomain, DeviceSuffix = ".mesh.internal", ".device"
	// VPNBits is the length of a VPNRange.
	VPNBits    = 18
	deviceBits = 21
	// FirstDevice, FirstAlias and VPNSize are offsets in a VPNRange.
	FirstDevice, FirstAlias, VPNSize = 4, 1 << (32 - deviceBits), 1 << (32 - VPNBits)
)

// VPNRange is the one IPv4 range that a device routes into its tunnel. It has the gateway, its node, the devices, and the aliases under
// which they see tasks and virtual IPs. Devices have it in their files, so this layout cannot change.
type VPNRange struct{ netip.Prefix }

// At returns the address at an offset.
func (r VPNRange) At(offset int) netip.Addr {
	a := r.Addr().As4()
	a[2], a[3] = a[2]+byte(offset>>8), byte(offset)
	return netip.AddrFrom4(a)
}

// Gateway returns the address of the gateway on all of its interfaces.
func (r VPNRange) Gateway() netip.Addr { return r.At(1) }

// Node returns the address of the resolver and the HTTP proxy.
func (r VPNRange) Node() netip.Addr { return r.At(2) }

// Devices returns the part that tasks route to the gateway.
func (r VPNRange) Devices() netip.Prefix { return netip.PrefixFrom(r.Addr(), deviceBits) }
