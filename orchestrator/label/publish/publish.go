// Package publish parses the labels that select the node addresses on which a port is published. It also decides
// whether two services can publish the same port on different addresses.
package publish

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
)

// WithinDefault at the end of a list limits the other selectors to the node's default addresses.
const WithinDefault = "within-default"

// Devices in the list of a route selects the tunnel of devices.
const Devices = "devices"

// ToDevices reports whether a list has Devices.
func ToDevices(list string) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(item string) bool { return strings.TrimSpace(item) == Devices })
}

// List returns the list of selectors for a port, and whether the labels of its service have one.
func List(labels map[string]string, port uint32) (list string, given bool) {
	if list, given = labels[label.Publish+"."+strconv.Itoa(int(port))]; !given {
		list, given = labels[label.Publish]
	}
	return list, given
}

// Places returns the selectors for a port as users read them before ":PORT", or nil if the labels have none.
func Places(labels map[string]string, port uint32) (places []string) {
	list, given := List(labels, port)
	if !given {
		return nil
	}
	for item := range strings.SplitSeq(strings.TrimSuffix(list, "/0,"+WithinDefault), ",") {
		if item = strings.TrimSpace(item); item == "lo" {
			item = "127.0.0.1"
		} else if strings.Contains(item, ":") {
			item = "[" + item + "]"
		}
		places = append(places, item)
	}
	return places
}

// Apart reports whether two services with these labels have a port on different addresses, whatever the nodes' interfaces are.
func Apart(a, b map[string]string, port uint32) bool {
	first, _ := List(a, port)
	second, _ := List(b, port)
	return Disjoint(first, second)
}

// Disjoint reports whether two lists are valid and cannot select the same address.
func Disjoint(a, b string) bool {
	first, errFirst := Parse(a)
	second, errSecond := Parse(b)
	for _, s := range first {
		if slices.ContainsFunc(second, s.overlaps) {
			return false
		}
	}
	return errFirst == nil && errSecond == nil
}

// Omits reports whether a list has addresses or prefixes other than loopback, and none that overlaps a routable address or prefix.
func Omits(list, addr string) bool {
	selectors, _ := Parse(list)
	selectors = slices.DeleteFunc(selectors, func(s Selector) bool { return s.device != "" || s.prefix.Addr().IsLoopback() })
	a, err := Parse(addr)
	return err == nil && a[0].prefix.Addr().IsGlobalUnicast() && len(selectors) > 0 && !slices.ContainsFunc(selectors, a[0].overlaps)
}

// OnLoopback reports whether a list is valid, and selects no addresses but those of loopback.
func OnLoopback(list string) bool {
	if list == "" {
		return false
	}
	selectors, err := Parse(list)
	return err == nil && !slices.ContainsFunc(selectors, func(s Selector) bool { // a prefix is masked, so a wider one begins elsewhere
		return s.device != "lo" && !s.prefix.Addr().IsLoopback()
	})
}

// AllOnLoopback reports whether a service with these labels has a port only on loopback, whatever its number is.
func AllOnLoopback(labels map[string]string) bool {
	for key, list := range labels {
		if strings.HasPrefix(key, label.Publish+".") && !OnLoopback(list) {
			return false
		}
	}
	return OnLoopback(labels[label.Publish])
}

// Selector selects addresses of the node: those of an interface, or those within a prefix.
type Selector struct {
	device string
	prefix netip.Prefix
}

// Parse parses a comma-separated list of interfaces, addresses and prefixes.
func Parse(list string) ([]Selector, error) {
	var out []Selector
	for item := range strings.SplitSeq(list, ",") {
		item = strings.TrimSpace(item)
		if addr, err := netip.ParseAddr(item); err == nil && addr.Zone() == "" {
			addr = addr.Unmap()
			out = append(out, Selector{prefix: netip.PrefixFrom(addr, addr.BitLen())})
		} else if prefix, err := netip.ParsePrefix(item); err == nil {
			out = append(out, Selector{prefix: prefix.Masked()})
		} else if isDevice(item) {
			out = append(out, Selector{device: item})
		} else {
			return nil, fmt.Errorf("%q is neither an interface nor an address nor a prefix", item)
		}
	}
	return out, nil
}

// isDevice reports whether the kernel accepts s as the name of a network interface.
func isDevice(s string) bool {
	const longest = 15 // IFNAMSIZ
	return s != "" && s != "." && s != ".." && len(s) <= longest && !strings.ContainsAny(s, "/: \t\n")
}

// Selects reports whether the selector includes an address of an interface. device is empty for an address without one.
func (s Selector) Selects(device string, a netip.Addr) bool {
	return s.device != "" && s.device == device || s.prefix.Contains(a)
}

// Loopback reports whether the selector includes connections from the node's own processes.
func (s Selector) Loopback() bool {
	return s.device == "lo" || s.prefix.Addr().IsLoopback() || s.prefix.Contains(netip.AddrFrom4([4]byte{127, 0, 0, 1})) || s.prefix.Contains(netip.IPv6Loopback())
}

func (s Selector) overlaps(o Selector) bool {
	switch {
	case s.Loopback() && o.Loopback():
		return true
	case s.device == "" && o.device == "":
		return s.prefix.Overlaps(o.prefix)
	case s.device != "" && o.device != "":
		return s.device == o.device
	}
	// An interface may get any address but those of loopback.
	return !s.prefix.Addr().IsLoopback() && !o.prefix.Addr().IsLoopback()
}

// Names reports whether an address is an item of a label's value.
func Names(value string, addr netip.Addr) bool {
	return slices.ContainsFunc(strings.Split(value, ","), func(item string) bool {
		a, _ := netip.ParseAddr(strings.TrimSpace(item))
		return a.Unmap() == addr
	})
}

// Addresses returns the selectors of a list if all are single addresses, and otherwise nil.
func Addresses(list string) (all []netip.Addr) {
	for item := range strings.SplitSeq(list, ",") {
		addr, err := netip.ParseAddr(item)
		if err != nil {
			return nil
		}
		all = append(all, addr)
	}
	return all
}
