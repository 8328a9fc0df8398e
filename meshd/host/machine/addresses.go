// Package machine reads the configuration of the local machine, such as its interfaces, addresses, routes, name servers and hardware ID. It
// also finds the process that uses a port, and chooses free subnets and ports.
package machine

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/link"
)

// Docker's client adds a hint to errors with the first two texts.
const (
	errNoAddress       = "could not find the system's IP address"
	errManyAddresses   = "could not choose an IP address to advertise since this system has multiple addresses"
	errManyOnInterface = "could not choose an IP address to advertise since this system has multiple addresses on interface %s"
)

// ErrNoInterface is returned for an address that is a name, but not that of an interface.
var ErrNoInterface = invalid("neither an IP address nor an interface of this machine")

// Interface is a network interface and its addresses.
type Interface struct {
	Name  string
	Addrs []netip.Addr
	// Subnets has the subnet of each address, if they are known.
	Subnets []netip.Prefix
	// Card is the MAC address, or empty if the interface has none.
	Card string
}

// Interfaces returns the interfaces that are up, with their global addresses. It omits those of meshd and of the Docker Engine, and
// floating addresses.
func Interfaces() ([]Interface, error) {
	return interfaces(func(i net.Interface) bool { return i.Flags&net.FlagUp == 0 || ownDevice(i.Name) })
}

// PublishedInterfaces returns the interfaces on which published ports are open. The machine's own come first, then the Docker Engine's
// bridges, for containers that are on no network of meshd. A bridge is included even while it is down, since the engine assigns its
// address first. The last interface has no name. It has the addresses on lo and those that have only a local route, as used by external
// load balancers, anycast and keepalived.
func PublishedInterfaces() ([]Interface, error) {
	all, err := interfaces(func(i net.Interface) bool {
		return strings.HasPrefix(i.Name, "mesh") || strings.HasPrefix(i.Name, "mv") || i.Flags&net.FlagUp == 0 && !ownDevice(i.Name)
	})
	slices.SortStableFunc(all, func(a, b Interface) int {
		switch x, y := ownDevice(a.Name), ownDevice(b.Name); {
		case x == y:
			return 0
		case y:
			return -1
		}
		return 1
	})
	if err != nil {
		return nil, err
	}
	local, err := overlay.LocalAddrs()
	addrs, _ := link.Addrs() // after an error, a floating address may be listed
	for _, a := range addrs {
		local = slices.DeleteFunc(local, func(l netip.Addr) bool { return a.Floating && l == a.Prefix.Addr() })
	}
	return append(all, withoutInterface(all, local)...), err
}

// Has reports whether the machine accepts packets for an address.
func Has(a netip.Addr) bool {
	local, _ := overlay.LocalAddrs() // after an error, no address is known
	return a.IsLoopback() || a.IsLinkLocalUnicast() || slices.Contains(local, a.WithZone(""))
}

// maxLocal limits the addresses without an interface. The load balancer has room for 1,024 addresses in all.
const maxLocal = 512

// withoutInterface returns an interface without a name with the addresses in local that no other interface has. It returns nil if there
// are none.
func withoutInterface(all []Interface, local []netip.Addr) []Interface {
	var out Interface
	for _, a := range local {
		if !slices.ContainsFunc(all, func(i Interface) bool { return slices.Contains(i.Addrs, a) }) && !slices.Contains(out.Addrs, a) {
			out.Addrs = append(out.Addrs, a)
		}
	}
	if len(out.Addrs) == 0 {
		return nil
	}
	slices.SortFunc(out.Addrs, netip.Addr.Compare)
	out.Addrs = out.Addrs[:min(len(out.Addrs), maxLocal)]
	return []Interface{out}
}

func interfaces(skip func(net.Interface) bool) ([]Interface, error) {
	addrs, err := link.Addrs()
	if len(addrs) == 0 {
		return nil, err
	}
	ifs, err := link.InterfacesOf(addrs)
	if err != nil {
		return nil, err
	}
	var out []Interface
	for _, i := range ifs {
		if i.Flags&net.FlagLoopback != 0 || skip(i) {
			continue
		}
		h := Interface{Name: i.Name, Card: i.HardwareAddr.String()}
		for _, a := range addrs {
			if a.Ifindex == i.Index && !a.Floating && a.Prefix.Addr().IsGlobalUnicast() {
				h.Addrs, h.Subnets = append(h.Addrs, a.Prefix.Addr()), append(h.Subnets, a.Prefix.Masked())
			}
		}
		if len(h.Addrs) > 0 {
			out = append(out, h)
		}
	}
	return out, nil
}

// ownDevice reports whether a device belongs to meshd or to the Docker Engine.
func ownDevice(name string) bool {
	for _, prefix := range []string{"mesh", "mv", "docker", "br-", "veth"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// ResolveAddress parses an IP address or the name of an interface, each with an optional port. An empty string means the machine's only
// address.
func ResolveAddress(given string, defaultPort uint16, ifs []Interface) (netip.AddrPort, error) {
	host, port, err := SplitPort(given, defaultPort)
	if err != nil {
		return netip.AddrPort{}, err
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return netip.AddrPortFrom(addr.Unmap(), port), nil
	}
	if host != "" {
		return interfaceAddress(host, port, ifs)
	}
	var found []netip.Addr
	for _, i := range ifs {
		found = append(found, i.Addrs...)
	}
	return single(found, port, errManyAddresses)
}

func interfaceAddress(name string, port uint16, ifs []Interface) (netip.AddrPort, error) {
	for _, i := range ifs {
		if i.Name == name {
			return single(i.Addrs, port, fmt.Sprintf(errManyOnInterface, name))
		}
	}
	return netip.AddrPort{}, fmt.Errorf("%q is %w", name, ErrNoInterface)
}

// single returns the only IPv4 address or, if there is none, the only IPv6 address. many is the error if there are several.
func single(addrs []netip.Addr, port uint16, many string) (netip.AddrPort, error) {
	var v4, v6 []netip.Addr
	for _, a := range addrs {
		if a.Is4() {
			v4 = append(v4, a)
		} else {
			v6 = append(v6, a)
		}
	}
	for _, family := range [][]netip.Addr{v4, v6} {
		switch {
		case len(family) == 1:
			return netip.AddrPortFrom(family[0], port), nil
		case len(family) > 1:
			return netip.AddrPort{}, invalid("%s (%s) - specify one with --advertise-addr", many, phrase.List(family))
		}
	}
	return netip.AddrPort{}, invalid("%s - specify one with --advertise-addr", errNoAddress)
}

// SplitPort splits an address into host and port. The port is optional.
func SplitPort(given string, defaultPort uint16) (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(given)
	if err != nil {
		return strings.Trim(given, "[]"), defaultPort, nil
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n == 0 {
		return "", 0, invalid("invalid port %q in address %q", text, given)
	}
	return host, uint16(n), nil
}

func invalid(format string, args ...any) error {
	return rpc.Errorf(errdefs.ErrInvalidArgument, format, args...)
}
