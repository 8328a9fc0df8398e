package datapath

import (
	"errors"
	"maps"
	"net/netip"
	"testing"
)

func TestEndpointsBeyondTheHashTable(t *testing.T) {
	d, _ := loaded(t)
	defer d.Close()
	table, want := d.Endpoints, map[EndpointKey]Endpoint{}
	table.m, table.more.m = small(t, table.m), small(t, table.more.m)
	key := func(i byte) EndpointKey {
		return EndpointKey{VNI: 4097, Addr: AddrOf(netip.AddrFrom4([4]byte{10, 0, 1, i}))}
	}
	put := func(i, node byte) error {
		want[key(i)] = RemoteEndpoint(netip.AddrFrom4([4]byte{192, 0, 2, node}))
		return table.Put(key(i), want[key(i)])
	}
	remove := func(i byte) error {
		delete(want, key(i))
		return table.Delete(key(i))
	}
	if err := errors.Join(put(1, 1), put(2, 1), put(3, 1), put(4, 1), remove(1), put(3, 2), put(5, 1), remove(4), put(6, 1)); err != nil {
		t.Fatal(err)
	}
	if got, err := table.All(); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	if got, _, err := table.Get(key(6)); got != want[key(6)] {
		t.Errorf("got %v, %v, want %v", got, err, want[key(6)])
	}
	if full, ok := errors.AsType[*FullError](put(7, 1)); !ok || full.Capacity != 4 {
		t.Errorf("got %v, want a table that is full with four entries", full)
	}
}
