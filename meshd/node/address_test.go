package node

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/host/machine"
)

func TestMoved(t *testing.T) {
	on := func(name string, addrs ...string) machine.Interface {
		h := machine.Interface{Name: name}
		for _, a := range addrs {
			h.Addrs = append(h.Addrs, netip.MustParseAddr(a))
			h.Subnets = append(h.Subnets, netip.PrefixFrom(netip.MustParseAddr(a), 24).Masked())
		}
		return h
	}
	before := Record{
		ListenAddr: "0.0.0.0:2377", AdvertiseAddr: netip.MustParseAddrPort("192.0.2.1:2377"), DataAddr: netip.MustParseAddr("192.0.2.1"),
	}.withDevices([]machine.Interface{on("eth0", "192.0.2.1"), on("eth1", "198.51.100.1")})
	if before.AdvertiseDevice != "eth0" || before.DataDevice != "eth0" {
		t.Fatalf("devices of %+v", before)
	}
	listening, abroad, apart := before, before, before
	listening.ListenAddr = "192.0.2.1:2377"
	abroad.AdvertiseAddr, abroad.AdvertiseDevice = netip.MustParseAddrPort("203.0.113.1:2377"), ""
	apart.DataAddr, apart.DataDevice = netip.MustParseAddr("198.51.100.1"), "eth1"
	for name, c := range map[string]struct {
		from                    Record
		now                     []machine.Interface
		advertise, data, listen string
	}{
		"nothing changed":   {before, []machine.Interface{on("eth0", "192.0.2.1")}, "192.0.2.1:2377", "192.0.2.1", "0.0.0.0:2377"},
		"one more":          {before, []machine.Interface{on("eth0", "192.0.2.7", "192.0.2.1")}, "192.0.2.1:2377", "192.0.2.1", "0.0.0.0:2377"},
		"to another device": {before, []machine.Interface{on("bond0", "192.0.2.1"), on("eth0", "192.0.2.9")}, "192.0.2.1:2377", "192.0.2.1", "0.0.0.0:2377"},
		"a new lease":       {before, []machine.Interface{on("eth1", "198.51.100.1"), on("eth0", "2001:db8::1", "192.0.2.2")}, "192.0.2.2:2377", "192.0.2.2", "0.0.0.0:2377"},
		"renamed":           {before, []machine.Interface{on("ens4", "198.51.100.1"), on("ens3", "192.0.2.2")}, "192.0.2.2:2377", "192.0.2.2", "0.0.0.0:2377"},
		"another network":   {before, []machine.Interface{on("ens4", "198.51.100.1")}, "192.0.2.1:2377", "192.0.2.1", "0.0.0.0:2377"},
		"none yet":          {before, []machine.Interface{on("eth1", "198.51.100.1"), on("eth0", "2001:db8::1")}, "192.0.2.1:2377", "192.0.2.1", "0.0.0.0:2377"},
		"it listens there":  {listening, []machine.Interface{on("eth0", "192.0.2.2")}, "192.0.2.2:2377", "192.0.2.2", "192.0.2.2:2377"},
		"behind a router":   {abroad, []machine.Interface{on("eth0", "192.0.2.2")}, "203.0.113.1:2377", "192.0.2.2", "0.0.0.0:2377"},
		"data moved":        {apart, []machine.Interface{on("eth0", "192.0.2.1"), on("eth1", "198.51.100.2")}, "192.0.2.1:2377", "198.51.100.2", "0.0.0.0:2377"},
	} {
		got, moved := c.from.Moved(c.now)
		if got.AdvertiseAddr.String() != c.advertise || got.DataAddr.String() != c.data || got.ListenAddr != c.listen {
			t.Errorf("%s: %+v, want %s, %s and %s", name, got, c.advertise, c.data, c.listen)
		}
		if want := got.AdvertiseAddr != c.from.AdvertiseAddr || got.DataAddr != c.from.DataAddr; moved != want {
			t.Errorf("%s: moved is %v", name, moved)
		}
	}
}

func TestDataPathAddress(t *testing.T) {
	for data, want := range map[string]string{"": "127.0.0.1", "127.0.0.2": "127.0.0.2", "0.0.0.0": "", "::": "", "127.0.0.1:4789": ""} {
		rec, err := Addresses(2377, "127.0.0.1:2377", "127.0.0.1", data)
		switch {
		case want == "" && (err == nil || !strings.Contains(err.Error(), "data path address must be a non-zero IP address")):
			t.Errorf("%q: %v, %v", data, rec.DataAddr, err)
		case want != "" && (err != nil || rec.DataAddr.String() != want):
			t.Errorf("%q: %v, %v; want %s", data, rec.DataAddr, err, want)
		}
	}
}

// Docker's clients always send port 2377, even if the node has a different default port.
func TestControlPort(t *testing.T) {
	for _, c := range []struct{ listen, advertise, wantListen, wantAdvertise string }{
		{"0.0.0.0:2377", "127.0.0.1", "0.0.0.0:2378", "127.0.0.1:2378"},
		{"127.0.0.1:2377", "", "127.0.0.1:2378", "127.0.0.1:2378"},
		{"", "127.0.0.1:2377", "0.0.0.0:2378", "127.0.0.1:2378"},
		{"0.0.0.0:4000", "127.0.0.1", "0.0.0.0:4000", "127.0.0.1:4000"},
		{"0.0.0.0:2377", "127.0.0.1:4000", "0.0.0.0:2378", "127.0.0.1:4000"},
	} {
		rec, err := Addresses(2378, c.listen, c.advertise, "")
		if err != nil || rec.ListenAddr != c.wantListen || rec.AdvertiseAddr.String() != c.wantAdvertise {
			t.Errorf("listen at %q, advertise %q: %s, %s, %v; want %s, %s", c.listen, c.advertise, rec.ListenAddr, rec.AdvertiseAddr, err, c.wantListen, c.wantAdvertise)
		}
	}
}

func TestHostNameIsNoAddress(t *testing.T) {
	_, err := Addresses(2377, "", "node1.example.com", "")
	if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "advertise address must be a non-zero IP address") {
		t.Errorf("got %v, want Docker's text and status", err)
	}
}
