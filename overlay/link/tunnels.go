package link

import (
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
)

// Tunnel is a VXLAN or WireGuard device.
type Tunnel struct {
	Name string
	// Port is the UDP port of a VXLAN device. It is zero for WireGuard, which has another interface for that.
	Port uint16
	// Own is set for the overlay's devices.
	Own bool
}

// Tunnels lists the tunnel devices that are up, and so have their port open.
func (c *Netlink) Tunnels() ([]Tunnel, error) {
	devices, err := c.Devices()
	if err != nil {
		return nil, err
	}
	links, err := dump(c.h.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list devices: %w", err)
	}
	var out []Tunnel
	for _, l := range links {
		d := devices[l.Attrs().Index]
		switch vxlan, ok := l.(*netlink.Vxlan); {
		case l.Attrs().Flags&net.FlagUp == 0:
		case ok:
			out = append(out, Tunnel{d.Name, uint16(vxlan.Port), d.Managed()})
		case d.WireGuard || l.Type() == "wireguard":
			out = append(out, Tunnel{Name: d.Name, Own: d.Managed()})
		}
	}
	return out, nil
}
