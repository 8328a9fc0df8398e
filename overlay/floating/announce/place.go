package announce

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/link"
)

// ErrConfigured means that the machine has the address without meshd.
var ErrConfigured = errors.New("the address is already configured")

// Place is where this machine would hold an address.
type Place struct {
	Device link.Device
	// own is the machine's own address on the device. near is the source of neighbour discovery: a link-local address, or else own.
	own, near netip.Addr
	// gateway and witness may be unset. hop is the neighbour that leads to the witness.
	gateway, witness, hop netip.Addr
}

// survey is the machine's network configuration.
type survey struct {
	devices map[int]link.Device
	addrs   []link.Addr
	routes  []link.MainRoute
}

func readSurvey() (s survey, err error) {
	c, err := link.OpenWithoutFrames()
	if err != nil {
		return s, err
	}
	defer c.Close()
	if s.addrs, err = link.Addrs(); err != nil {
		return s, err
	}
	if s.routes, err = c.MainRoutes(); err != nil {
		return s, err
	}
	s.devices, err = c.Devices()
	return s, err
}

// place returns where an address belongs, or why the machine cannot hold it. taken says that a node has held it. A cloud's agent may
// have configured it since.
func (s survey) place(a floating.Address, taken bool) (Place, error) {
	if i := slices.IndexFunc(s.addrs, configured(a.Addr)); i >= 0 && (a.Hook == "" || !taken) {
		return Place{}, fmt.Errorf("%w on %s", ErrConfigured, s.devices[s.addrs[i].Ifindex].Name)
	}
	d, err := s.device(a)
	if err != nil {
		return Place{}, err
	}
	if !d.Ethernet || !d.Uplink() || d.Silent && a.Hook == "" {
		return Place{}, fmt.Errorf("%s is not an Ethernet interface with neighbours", d.Name)
	}
	p := Place{Device: d}
	for _, have := range s.addrs {
		switch own := have.Prefix.Addr(); {
		case have.Ifindex != d.Index || have.Floating || have.Tentative || own == a.Addr || own.Is4() != a.Addr.Is4():
		case reserved(have.Prefix, a.Addr):
			return Place{}, fmt.Errorf("the address is reserved in the subnet %s of %s", have.Prefix.Masked(), d.Name)
		case own.Is6() && own.IsLinkLocalUnicast():
			p.near = own
		case own.IsGlobalUnicast() && (!p.own.IsValid() || have.Prefix.Contains(a.Addr)):
			p.own = own
		}
	}
	if !p.own.IsValid() { // the floating address would become the source of the node's traffic
		return Place{}, fmt.Errorf("%s has no address of its own with this IP version", d.Name)
	}
	if !p.near.IsValid() {
		p.near = p.own
	}
	p.gateway = s.gateway(d.Index, a.Addr)
	p.witness, p.hop = p.gateway, p.gateway
	if a.Witness.BitLen() == a.Addr.BitLen() {
		p.witness, p.hop = a.Witness, s.hop(d.Index, a.Witness)
	}
	return p, nil
}

// configured matches an address if another program has added it.
func configured(a netip.Addr) func(link.Addr) bool {
	return func(have link.Addr) bool { return !have.Floating && have.Prefix.Addr() == a }
}

// reserved reports whether a is the address of a subnet itself, or its broadcast address.
func reserved(subnet netip.Prefix, a netip.Addr) bool {
	return subnet.Contains(a) && subnet.Bits() < a.BitLen()-1 && (a == subnet.Masked().Addr() || a.Is4() && !subnet.Contains(a.Next()))
}

// engineBridge matches the Docker Engine's bridges. Each node has its own, often with the same subnet.
var engineBridge = regexp.MustCompile(`^(docker.*|br-[0-9a-f]{12})$`)

// device returns the named device, or the one on the address's subnet, or for a hook the one with the default route.
func (s survey) device(a floating.Address) (link.Device, error) {
	if a.Interface != "" {
		for _, d := range s.devices {
			if d.Name == a.Interface {
				return d, nil
			}
		}
		return link.Device{}, fmt.Errorf("there is no interface %s", a.Interface)
	}
	routes := slices.Clone(s.routes)
	for _, have := range s.addrs { // a device that is down has no routes
		if !have.Floating {
			routes = append(routes, link.MainRoute{To: have.Prefix, Ifindex: have.Ifindex})
		}
	}
	best, ok := longest(routes, a.Addr, func(e link.MainRoute) bool {
		d := s.devices[e.Ifindex]
		return d.Uplink() && d.Ethernet && !engineBridge.MatchString(d.Name) && (a.Hook != "" || !e.Gateway.IsValid() && e.To.Bits() > 0)
	})
	if !ok {
		return link.Device{}, errors.New("no interface is on the subnet of the address")
	}
	return s.devices[best.Ifindex], nil
}

// gateway returns the default gateway on a device for the IP version of a, or the zero value.
func (s survey) gateway(ifindex int, a netip.Addr) netip.Addr {
	e, _ := longest(s.routes, a, func(e link.MainRoute) bool { return e.Ifindex == ifindex && e.To.Bits() == 0 })
	return e.Gateway
}

// hop returns the neighbour on a device that leads to an address.
func (s survey) hop(ifindex int, to netip.Addr) netip.Addr {
	if e, _ := longest(s.routes, to, func(e link.MainRoute) bool { return e.Ifindex == ifindex }); e.Gateway.IsValid() {
		return e.Gateway
	}
	return to
}

// longest returns the first of the most specific usable routes to an address.
func longest(routes []link.MainRoute, to netip.Addr, usable func(link.MainRoute) bool) (best link.MainRoute, ok bool) {
	for _, e := range routes {
		if e.To.Contains(to) && e.To.Bits() > best.To.Bits() && usable(e) {
			best, ok = e, true
		}
	}
	return best, ok
}
