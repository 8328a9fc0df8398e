package link

import (
	"fmt"
	"net/netip"
)

// Way is the node's own route to an address.
type Way struct {
	Device  string
	Gateway netip.Addr // unset if the address is on the link
	Source  netip.Addr
	// MTU is the route's MTU in bytes, which path MTU discovery lowers, or the device's if the route has none.
	MTU int
}

// WayTo looks up the route to an address.
func (c *Netlink) WayTo(to netip.Addr) (Way, error) {
	routes, err := c.h.RouteGet(to.AsSlice())
	if err != nil {
		return Way{}, fmt.Errorf("route to %s: %w", to, err)
	}
	if len(routes) == 0 {
		return Way{}, fmt.Errorf("route to %s: none", to)
	}
	r := routes[0]
	w := Way{Gateway: addr(r.Gw), Source: addr(r.Src), MTU: r.MTU}
	l, err := c.h.LinkByIndex(r.LinkIndex)
	if err != nil {
		return w, fmt.Errorf("device of the route to %s: %w", to, err)
	}
	w.Device = l.Attrs().Name
	if w.MTU == 0 {
		w.MTU = l.Attrs().MTU
	}
	return w, nil
}
