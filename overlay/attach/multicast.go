package attach

import (
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/wellknown"
)

// groupRoutes makes a joining endpoint its container's default for multicast and broadcast, and returns the routes that the engine must
// add. Programs that name no interface would otherwise send and join on the mesh network, which has the default route. The engine
// fails at a route that exists, so only one endpoint of a container gets them.
func (d *Driver) groupRoutes(n network, e endpoint, sandbox string) (routes []staticRoute, err error) {
	taken := func(o endpoint) bool { return o.Groups && o.Sandbox == sandbox && o.ID != e.ID }
	if !n.Multicast || e.NoGroups || len(d.store.endpoints(taken)) > 0 {
		return nil, nil
	}
	e.Groups, e.Sandbox = true, sandbox
	for _, own := range e.Addrs {
		if own.Addr().Is6() {
			d.waiting.Go(func() { d.awaitGroupRoute(e, own.Addr()) })
		}
		for _, to := range wellknown.Groups() {
			if own.Addr().Is4() && to.Addr().Is4() {
				routes = append(routes, staticRoute{Destination: to.String(), RouteType: routeOnLink})
			}
		}
	}
	return routes, d.store.change(func(s *saved) { s.Endpoints[e.ID] = e })
}

// awaitGroupRoute adds the route for IPv6 as soon as the interface is up. It belongs into a table that the engine cannot be asked for.
func (d *Driver) awaitGroupRoute(e endpoint, own netip.Addr) {
	err := errNoNamespace
	for began := time.Now(); (errors.Is(err, errNoNamespace) || errors.Is(err, unix.ENETDOWN)) && time.Since(began) < sandboxTimeout; {
		if _, exists := d.store.endpoint(e.ID); !exists || !d.pause(sandboxPoll) {
			return
		}
		err = d.routeGroups(e, own)
	}
	if err != nil {
		d.cfg.Logger.Warn("container has no default interface for IPv6 multicast", "task", e.TaskID, "error", err)
	}
}

func (d *Driver) routeGroups(e endpoint, own netip.Addr) error {
	ns, err := d.namespace(e)
	if err != nil {
		return err
	}
	defer ns.Close()
	return link.RouteGroups(ns, own)
}
