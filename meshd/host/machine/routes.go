package machine

import (
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/overlay"
)

// Routes returns the machine's routes that no network may overlap. It omits wide ones, such as default routes.
func Routes() ([]overlay.HostRoute, error) {
	all, err := overlay.HostRoutes()
	var out []overlay.HostRoute
	for _, r := range all {
		if !r.Wide() {
			out = append(out, r)
		}
	}
	return out, err
}

// Ranges returns the destinations of Routes.
func Ranges() ([]netip.Prefix, error) {
	routes, err := Routes()
	var out []netip.Prefix
	for _, r := range routes {
		out = append(out, r.Prefix)
	}
	return out, err
}

// Use is a range that the machine uses outside of the swarm.
type Use struct {
	Prefix netip.Prefix
	// What describes it for users, such as "the resolver 10.0.0.2".
	What string
	// Host is set for the address of a machine. It suggests a network around it, for which there may be only a default route.
	Host bool
}

// resolvedConf lists the servers behind the stub of systemd-resolved.
const resolvedConf = "/run/systemd/resolve/resolv.conf"

// Uses returns the machine's addresses, its resolvers and those of its engine, and the routes of all its tables.
func Uses() ([]Use, error) {
	var out []Use
	host := func(what string, a netip.Addr) {
		a = a.WithZone("")
		out = append(out, Use{netip.PrefixFrom(a, a.BitLen()), what + a.String(), true})
	}
	ifs, ierr := Interfaces()
	for _, i := range ifs {
		for _, a := range i.Addrs {
			host("this machine's address ", a)
		}
	}
	for _, r := range slices.Concat(dns.SystemUpstreams(ResolvConf), dns.SystemUpstreams(resolvedConf), engineNameServers(engineArgs())) {
		host("the resolver ", r.Addr())
	}
	routes, err := overlay.AllHostRoutes()
	for _, r := range routes {
		out = append(out, Use{Prefix: r.Prefix, What: "the route " + r.String()})
	}
	return out, errors.Join(ierr, err)
}

// Used returns the ranges of Uses.
func Used() ([]netip.Prefix, error) {
	uses, err := Uses()
	var out []netip.Prefix
	for _, u := range uses {
		out = append(out, u.Prefix)
	}
	return out, err
}

// Networks returns the value of label.Networks for this machine.
func Networks() string {
	used, _ := Used() // after an error, the managers know less
	var out []string
	for _, p := range ipam.InDefaultRange(used) {
		out = append(out, p.String())
	}
	return strings.Join(out, ",")
}
