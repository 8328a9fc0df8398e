package link

import (
	"errors"
	"maps"
	"testing"

	"github.com/vishvananda/netns"
)

// Devices must report the same values for veth pairs as the library does.
func TestDevices(t *testing.T) {
	err := withNetlink(t, func(c *Netlink) error {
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
		if err := c.h.LinkSetNsFd(peer, <-container); err != nil {
			return err
		}
		got, err := c.Devices()
		if err != nil {
			return err
		}
		links, err := c.h.LinkList()
		if err != nil {
			return err
		}
		want := map[int]Device{}
		for _, l := range links {
			want[l.Attrs().Index] = deviceOf(l, false)
		}
		if len(got) < 5 || !maps.Equal(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
