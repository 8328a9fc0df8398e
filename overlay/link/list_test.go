package link

import (
	"errors"
	"maps"
	"testing"

	"github.com/vishvananda/netns"
)

// Devices must report the same values for veth pairs as the library does, after each kind of change.
func TestDevices(t *testing.T) {
	err := withNetlink(t, func(c *Netlink) error {
		if err := c.FollowDevices(); err != nil {
			return err
		}
		for _, id := range []string{"aaaaaaaaaaaa", "bbbbbbbbbbbb"} {
			if err := c.PutVeth(Veth{ID: id, MTU: 1450, HostMAC: []byte{2, 0, 0, 0, 0, 1}, PeerMAC: []byte{2, 0, 0, 0, 0, 2}, Alias: "alias of " + id}); err != nil {
				return err
			}
		}
		if err := c.PutGatewayDevice(); err != nil {
			return err
		}
		container, end := make(chan int), make(chan struct{})
		defer close(end)
		go func() {
			err := InTemporaryNamespace(func() error {
				ns, err := netns.Get()
				container <- int(ns)
				<-end
				return errors.Join(err, ns.Close())
			})
			if err != nil {
				t.Error(err)
			}
		}()
		peer, err := c.h.LinkByName(PeerName("aaaaaaaaaaaa"))
		if err != nil {
			return err
		}
		ns := <-container
		for i, change := range []func() error{
			func() error { return nil },
			func() error { return c.h.LinkSetNsFd(peer, ns) },
			func() error { return c.Silence("aaaaaaaaaaaa", [6]byte{2, 5: 3}) },
			func() error { return c.PutVeth(Veth{ID: "cccccccccccc", MTU: 1400, Alias: "new"}) },
			func() error { return c.DeleteDevice(HostName("bbbbbbbbbbbb")) },
			func() error { return c.DeleteDevice(GatewayName) },
			func() (err error) { // more notifications than the socket holds
				l, err := c.h.LinkByName(HostName("cccccccccccc"))
				for mtu := 1300; mtu < 3300 && err == nil; mtu++ {
					err = c.h.LinkSetMTU(l, mtu)
				}
				return errors.Join(err, c.DeleteDevice(HostName("aaaaaaaaaaaa")))
			},
		} {
			changeErr := change()
			got, err := c.Devices()
			links, listErr := c.h.LinkList()
			if err := errors.Join(changeErr, err, listErr); err != nil {
				return err
			}
			want := map[int]Device{}
			for _, l := range links {
				want[l.Attrs().Index] = deviceOf(l, false)
			}
			if len(got) < 3 || !maps.Equal(got, want) {
				t.Errorf("after change %d:\ngot  %+v\nwant %+v", i, got, want)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
