package link

import (
	"context"
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Watch calls changed when it has subscribed, and whenever one of our objects, or something that determines
// the underlay, was removed or changed. It may call changed too often. It returns when ctx ends or netlink
// refuses.
func Watch(ctx context.Context, changed func()) error {
	done := make(chan struct{})
	defer close(done)
	links := make(chan netlink.LinkUpdate, 64)
	routes := make(chan netlink.RouteUpdate, 64)
	addrs := make(chan netlink.AddrUpdate, 64)
	if err := netlink.LinkSubscribeWithOptions(links, done, netlink.LinkSubscribeOptions{ListExisting: true}); err != nil {
		return fmt.Errorf("watch devices: %w", err)
	}
	if err := netlink.RouteSubscribe(routes, done); err != nil {
		return fmt.Errorf("watch routes: %w", err)
	}
	if err := netlink.AddrSubscribe(addrs, done); err != nil {
		return fmt.Errorf("watch addresses: %w", err)
	}
	defer drain(links, routes, addrs)
	changed()
	sizes := mtus{}
	for {
		var hit, open bool
		select {
		case <-ctx.Done():
			return nil
		case u, ok := <-links:
			open, hit = ok, ok && (sizes.changed(u) || linkMatters(u))
		case u, ok := <-routes:
			open, hit = ok, ok && routeMatters(u)
		case u, ok := <-addrs:
			open, hit = ok, ok && (!u.NewAddr || u.LinkAddress.IP.IsGlobalUnicast())
		}
		if !open {
			return fmt.Errorf("netlink closed the subscription")
		}
		if hit {
			changed()
		}
	}
}

// drain unblocks the subscriptions' goroutines, which end at the next message after done is closed. Those that
// had an error have closed their channel.
func drain(links chan netlink.LinkUpdate, routes chan netlink.RouteUpdate, addrs chan netlink.AddrUpdate) {
	for {
		select {
		case _, open := <-links:
			if !open {
				links = nil
			}
		case _, open := <-routes:
			if !open {
				routes = nil
			}
		case _, open := <-addrs:
			if !open {
				addrs = nil
			}
		default:
			return
		}
	}
}

func linkMatters(u netlink.LinkUpdate) bool {
	a := u.Attrs()
	name := a.Name
	ours := name == VXLANName || name == GatewayName || strings.HasPrefix(name, HostPrefix) && a.Alias != ""
	return ours && (u.Header.Type == unix.RTM_DELLINK || a.Flags&unix.IFF_UP == 0)
}

// mtus remembers the MTU of each device that is not ours, by index.
type mtus map[int32]int

// changed reports whether a known device's MTU has changed.
func (m mtus) changed(u netlink.LinkUpdate) bool {
	a := u.Attrs()
	if u.Header.Type == unix.RTM_DELLINK {
		delete(m, u.Index)
		return false
	}
	before, known := m[u.Index]
	m[u.Index] = a.MTU
	return known && before != a.MTU
}

// routeMatters reports whether a change of a route can affect the overlay. Routes of other programs can lead
// to peers, and have an MTU. VPNs keep theirs in tables of their own.
func routeMatters(u netlink.RouteUpdate) bool {
	if u.Dst == nil || isDefault(u.Dst) {
		return true
	}
	if u.Protocol == routeProtocol {
		return u.Type == unix.RTM_DELROUTE
	}
	return !u.Dst.IP.IsLinkLocalUnicast() && !u.Dst.IP.IsMulticast()
}

// WatchAddrs calls changed when it has subscribed, and whenever an address of this machine is added or
// removed, also if it only has a local route, and when a device changes that may have one. It ignores addresses that are only valid on a link or on this
// machine. It returns when ctx ends or netlink refuses.
func WatchAddrs(ctx context.Context, changed func()) error {
	done := make(chan struct{})
	defer close(done)
	addrs, routes := make(chan netlink.AddrUpdate, 64), make(chan netlink.RouteUpdate, 64)
	if err := netlink.AddrSubscribe(addrs, done); err != nil {
		return fmt.Errorf("watch addresses: %w", err)
	}
	if err := netlink.RouteSubscribe(routes, done); err != nil {
		return fmt.Errorf("watch routes: %w", err)
	}
	links := make(chan netlink.LinkUpdate, 64)
	if err := netlink.LinkSubscribe(links, done); err != nil {
		return fmt.Errorf("watch devices: %w", err)
	}
	defer drain(links, routes, addrs)
	changed()
	for {
		var hit, open bool
		select {
		case <-ctx.Done():
			return nil
		case u, ok := <-addrs:
			open, hit = ok, ok && !u.LinkAddress.IP.IsLinkLocalUnicast() && !u.LinkAddress.IP.IsLoopback()
		case u, ok := <-links: // wg-quick, for one, assigns the address before the device is up
			open, hit = ok, ok && u.Type() != "veth"
		case u, ok := <-routes:
			open, hit = ok, ok && u.Route.Type == unix.RTN_LOCAL && u.Dst != nil && u.Dst.IP.IsGlobalUnicast()
		}
		if !open {
			return fmt.Errorf("netlink closed the subscription")
		}
		if hit {
			changed()
		}
	}
}
