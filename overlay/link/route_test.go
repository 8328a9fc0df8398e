package link

import (
	"errors"
	"net/netip"
	"testing"
)

// After a change of the driver, the routes of the former one lead to devices that stay.
func TestRoutesToContainersAreDeleted(t *testing.T) {
	err := withNetlink(t, func(c *Netlink) error {
		const id = "abcdefabcdef"
		if err := c.PutVeth(Veth{ID: id, MTU: 1450, Alias: "test"}); err != nil {
			return err
		}
		host, err := c.h.LinkByName(HostName(id))
		if err != nil {
			return err
		}
		for _, to := range []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")} {
			k, index := HopKey{Table, single(to)}, host.Attrs().Index
			if err := errors.Join(c.PutRoute(to, Route{Ifindex: index}), c.PutHop(k, Hop{Ifindex: index}), c.DeleteRoute(to), c.DeleteHop(k)); err != nil {
				return err
			}
		}
		if routes, err := c.Routes(); err != nil || len(routes) > 0 {
			t.Errorf("routes are left: %v, %v", routes, err)
		}
		if hops, err := c.Hops(); err != nil || len(hops) > 0 {
			t.Errorf("hops are left: %v, %v", hops, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A route that both lists had would be deleted as an unwanted hop, and then restored as a missing route.
func TestEachRouteIsListedOnce(t *testing.T) {
	err := withNetlink(t, func(c *Netlink) error {
		const id = "abcdefabcdef"
		if err := c.PutVeth(Veth{ID: id, MTU: 1450, Alias: "test"}); err != nil {
			return err
		}
		host, err := c.h.LinkByName(HostName(id))
		if err != nil {
			return err
		}
		want := Route{Ifindex: host.Attrs().Index, First: true}
		for _, to := range []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")} {
			if err := c.PutRoute(to, want); err != nil {
				return err
			}
			if routes, err := c.Routes(); err != nil || routes[to] != want {
				t.Errorf("the routes are %v, %v; want %v to %v", routes, err, want, to)
			}
		}
		if hops, err := c.Hops(); err != nil || len(hops) > 0 {
			t.Errorf("the hops are %v, %v; want none", hops, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
