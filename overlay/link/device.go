package link

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// Device is the current state of a network device.
type Device struct {
	Name  string
	Index int
	MTU   int
	Up    bool
	// Ethernet says that frames have MAC headers.
	Ethernet bool
	MAC      [6]byte
	// Alias is the ifalias.
	Alias string
	// NetNsID is this namespace's number for the one of a veth's other end. It is negative if the device is no
	// veth, or the other end is in this namespace.
	NetNsID int
	// VXLANPort is the UDP port of a VXLAN device in external mode, or zero.
	VXLANPort uint16
	// WireGuard is set for the overlay's own WireGuard devices.
	WireGuard bool
	// Bridge is set for Linux bridges.
	Bridge bool
	// Silent devices send no ARP or neighbour solicitations (IFF_NOARP).
	Silent bool
	// ManyMACs says that frames may leave with other source MAC addresses than MAC.
	ManyMACs bool
}

// Managed reports whether this package created the device.
func (d Device) Managed() bool {
	return d.Name == VXLANName || d.Name == GatewayName || d.WireGuard || strings.HasPrefix(d.Name, wellknown.VPNLink) ||
		strings.HasPrefix(d.Name, HostPrefix) && d.Alias != ""
}

// Uplink reports whether the device may lead to other nodes. The zero Device does not.
func (d Device) Uplink() bool { return d.Index != 0 && d.Name != "lo" && !d.Managed() }

// VXLAN is the tunnel device.
type VXLAN struct {
	// Port is the UDP port (IANA: 4789).
	Port uint16
	// MAC is set if the kernel itself forwards to the device. The device then has this address, and sends no
	// ARP. Otherwise eBPF programs forward, and it needs none.
	MAC [6]byte
}

// PutVXLAN creates the tunnel device in external mode, so that one device carries all networks. Learning is
// off, since the data path knows which node has which address.
func (c *Netlink) PutVXLAN(v VXLAN) error {
	l, err := c.h.LinkByName(VXLANName)
	switch vx, ok := l.(*netlink.Vxlan); {
	case err == nil && ok && vx.FlowBased && vx.Port == int(v.Port):
		return c.raise(v)
	case err == nil:
		if err := c.h.LinkDel(l); err != nil {
			return fmt.Errorf("replace %s: %w", VXLANName, err)
		}
	case !missing(err):
		return fmt.Errorf("%s: %w", VXLANName, err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = VXLANName
	if err := c.h.LinkAdd(&netlink.Vxlan{LinkAttrs: attrs, FlowBased: true, Port: int(v.Port)}); err != nil {
		return fmt.Errorf("create %s on UDP port %d (is another VXLAN device on it?): %w", VXLANName, v.Port, err)
	}
	return c.raise(v)
}

// raise configures the tunnel device and brings it up.
func (c *Netlink) raise(v VXLAN) error {
	l, err := c.h.LinkByName(VXLANName)
	switch {
	case err != nil:
	case v.MAC == [6]byte{}:
		err = c.h.LinkSetARPOn(l)
	default:
		err = c.forwardTo(l, v.MAC)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", VXLANName, err)
	}
	return c.up(VXLANName)
}

// forwardTo gives the device a MAC address and disables ARP on it, so that the kernel can forward to it.
func (c *Netlink) forwardTo(l netlink.Link, mac [6]byte) error {
	if err := c.h.LinkSetHardwareAddr(l, mac[:]); err != nil {
		return err
	}
	if err := c.h.LinkSetARPOff(l); err != nil {
		return err
	}
	return validateByMark(l.Attrs().Name)
}

// PutGatewayDevice creates the device that has the gateway addresses: a dummy device or, if the kernel has
// none, a bridge without ports.
func (c *Netlink) PutGatewayDevice() error {
	if _, err := c.h.LinkByName(GatewayName); missing(err) {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = GatewayName
		err := c.h.LinkAdd(&netlink.Dummy{LinkAttrs: attrs})
		if errors.Is(err, unix.EOPNOTSUPP) {
			err = c.h.LinkAdd(&netlink.Bridge{LinkAttrs: attrs})
		}
		if err != nil {
			return fmt.Errorf("create %s: %w", GatewayName, err)
		}
	} else if err != nil {
		return err
	}
	return c.up(GatewayName)
}

// up brings a device up. The device gets no IPv6 addresses of its own, so that it sends nothing by itself. A
// device that is up stays unchanged.
func (c *Netlink) up(name string) error {
	l, err := c.h.LinkByName(name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if l.Attrs().Flags&net.FlagUp != 0 {
		return nil
	}
	if err := disableIPv6(name); err != nil {
		return err
	}
	if err := c.h.LinkSetUp(l); err != nil {
		return fmt.Errorf("bring up %s: %w", name, err)
	}
	return nil
}

// DeleteDevice removes a device. A missing device is no error.
func (c *Netlink) DeleteDevice(name string) error {
	l, err := c.h.LinkByName(name)
	if missing(err) {
		return nil
	}
	if err == nil {
		err = c.h.LinkDel(l)
	}
	if err != nil && !missing(err) {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}
