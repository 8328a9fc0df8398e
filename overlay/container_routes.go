package overlay

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/link"
)

// routePoll is the shortest pause between two looks at a new interface, and routeWait how long it is watched. The engine brings it up
// shortly before the container's process starts.
const routePoll, routeWait = 2 * time.Millisecond, time.Minute

// containerRoutes tracks the routes to ranges inside containers. Most containers have no permission to add them.
type containerRoutes struct {
	// applied has what namespaces were given, by their number. It is nil until those of an earlier process have been visited.
	applied map[int][]link.Routed
	// awaited has the deadlines of new interfaces that need routes, by ID. attached signals a new one.
	awaited  map[string]time.Time
	attached *tick.Demand
}

// wantedRoutes returns the ranges that a container reaches through an interface. Its default route is left to itself.
func wantedRoutes(n Network, a Attachment) (out []netip.Prefix) {
	for _, r := range n.Ranges {
		if n.routed(r) && r.Prefix.Bits() > 0 && !slices.Contains(r.Routers, a.TaskID) {
			if out = append(out, r.Parts...); r.Parts == nil {
				out = append(out, r.Prefix)
			}
		}
	}
	return out
}

// await has Run watch a new interface.
func (c *containerRoutes) await(s State, a Attachment) {
	if len(wantedRoutes(s.network(a.VNI), a)) == 0 {
		return
	}
	c.awaited[a.ID] = time.Now().Add(routeWait)
	c.attached.Wake()
}

// wanted returns the routes by namespace, with an empty entry for each one that may have routes to remove.
func (c *containerRoutes) wanted(s State, ports []port) map[int][]link.Routed {
	out := map[int][]link.Routed{}
	for _, p := range ports {
		if p.unused || p.nsid < 0 {
			continue
		}
		if to := wantedRoutes(s.network(p.VNI), p.Attachment); len(to) > 0 {
			out[p.nsid] = append(out[p.nsid], link.Routed{Host: p.ifindex, VNI: p.VNI, Addrs: p.Addrs, To: to})
		} else if _, had := c.applied[p.nsid]; (had || c.applied == nil) && out[p.nsid] == nil {
			out[p.nsid] = nil
		}
	}
	for _, all := range out {
		slices.SortFunc(all, func(a, b link.Routed) int { return s.network(a.VNI).Precedence() - s.network(b.VNI).Precedence() })
	}
	return out
}

// putContainerRoutes updates the containers whose routes have changed, or with reread all that have some. A container can make that
// fail, so errors are only logged, and the next reconcile tries again. o.mu is held.
func (o *Overlay) putContainerRoutes(ports []port, reread bool) {
	k, ok := o.kernel.(*linuxKernel)
	if !ok || o.state == nil {
		return
	}
	applied := map[int][]link.Routed{}
	for nsid, want := range o.routes.wanted(*o.state, ports) {
		if want != nil && !reread && reflect.DeepEqual(want, o.routes.applied[nsid]) {
			applied[nsid] = want
		} else if err := k.Netlink.PutRouted(nsid, want, o.state.mesh().Subnets); err != nil {
			applied[nsid] = nil
			if reread && len(o.routes.awaited) == 0 && !errors.Is(err, link.ErrNoProcess) {
				o.cfg.Logger.Warn("cannot set the routes of a container", "routes", want, "error", err)
			}
		} else if want != nil {
			applied[nsid] = want
		}
	}
	o.routes.applied = applied
	maps.DeleteFunc(o.routes.awaited, func(id string, deadline time.Time) bool {
		return time.Now().After(deadline) || !slices.ContainsFunc(ports, func(p port) bool { return p.ID == id && (p.unused || applied[p.nsid] == nil) })
	})
}

// RouteContainers gives new interfaces their routes to ranges, if they are up in their containers. It reports whether some are left.
// Run does the same within milliseconds.
func (o *Overlay) RouteContainers() (left bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.routes.awaited) == 0 {
		return false
	}
	ports, err := o.kernel.ports()
	if err != nil {
		return false // the next reconcile reports it
	}
	o.putContainerRoutes(ports, false)
	return len(o.routes.awaited) > 0
}

// routeNewContainers calls RouteContainers while that is needed, until ctx ends. It holds the lock at most a fifth of the time.
func (o *Overlay) routeNewContainers(ctx context.Context) {
	began := time.Now()
	for o.RouteContainers() && tick.Sleep(ctx, max(routePoll, 4*time.Since(began))) {
		began = time.Now()
	}
}
