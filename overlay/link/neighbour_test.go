package link

import (
	"net/netip"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
)

// Other machines and containers can fill the kernel's neighbour table, and the overlay reads it twice a second.
func TestReadingManyNeighboursTakesLittleMemory(t *testing.T) {
	err := withNetlink(t, func(c *Netlink) error {
		const id = "abcdefabcdef"
		if err := c.PutVeth(Veth{ID: id, MTU: 1450, Alias: "test"}); err != nil {
			return err
		}
		host, err := c.h.LinkByName(HostName(id))
		if err != nil {
			return err
		}
		const others = 2000
		own, mac := Neighbour{host.Attrs().Index, netip.MustParseAddr("fd00::1")}, [6]byte{2, 0, 0, 0, 0, 1}
		if err := c.PutNeighbour(own, mac); err != nil {
			return err
		}
		other := Neighbour{own.Ifindex, netip.MustParseAddr("10.0.0.1")}
		for range others {
			n := neigh(other, mac[:])
			n.State = netlink.NUD_NOARP
			if err := c.h.NeighSet(n); err != nil {
				return err
			}
			other.Addr = other.Addr.Next()
		}
		other.Addr = other.Addr.Prev()

		if all, err := c.KnownNeighbours(); err != nil || len(all) != others+1 || all[own] != mac || all[other] != mac {
			t.Errorf("%d neighbours, %v", len(all), err)
		}
		if one, err := c.KnownNeighbours(other, Neighbour{own.Ifindex + 1, other.Addr}); err != nil || len(one) != 1 || one[other] != mac {
			t.Errorf("asked for one: %v, %v", one, err)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		permanent, err := c.Neighbours()
		runtime.ReadMemStats(&after)
		if err != nil || len(permanent) != 1 || permanent[own] != mac {
			t.Errorf("permanent ones: %v, %v", permanent, err)
		}
		if each := (after.TotalAlloc - before.TotalAlloc) / others; each > 500 {
			t.Errorf("%d bytes for each neighbour of others", each)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
