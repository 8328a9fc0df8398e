package machine

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay"
)

func TestResolveAddress(t *testing.T) {
	addr := netip.MustParseAddr
	one := []Interface{{Name: "eth0", Addrs: []netip.Addr{addr("192.0.2.7"), addr("2001:db8::7")}}}
	two := append([]Interface{{Name: "eth1", Addrs: []netip.Addr{addr("198.51.100.1"), addr("198.51.100.2")}}}, one...)
	for _, tc := range []struct {
		name, given string
		ifs         []Interface
		want, err   string
	}{
		{name: "address", given: "192.0.2.7", want: "192.0.2.7:2377"},
		{name: "address and port", given: "192.0.2.7:4000", want: "192.0.2.7:4000"},
		{name: "IPv6", given: "2001:db8::7", want: "[2001:db8::7]:2377"},
		{name: "IPv6 and port", given: "[2001:db8::7]:4000", want: "[2001:db8::7]:4000"},
		{name: "interface", given: "eth0", ifs: two, want: "192.0.2.7:2377"},
		{name: "interface and port", given: "eth0:99", ifs: one, want: "192.0.2.7:99"},
		{name: "the only address", ifs: one, want: "192.0.2.7:2377"},
		{name: "many addresses", ifs: two, err: "could not choose an IP address to advertise"},
		{name: "many on the interface", given: "eth1", ifs: two, err: "this system has multiple addresses on interface eth1"},
		{name: "no address", err: "could not find the system's IP address"},
		{name: "no such interface", given: "eth9", ifs: one, err: "neither an IP address nor an interface"},
		{name: "bad port", given: "192.0.2.7:0", err: "invalid port"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := ResolveAddress(tc.given, 2377, tc.ifs)
			if tc.err != "" {
				if err == nil || !strings.Contains(err.Error(), tc.err) {
					t.Fatalf("error = %v, want it to say %q", err, tc.err)
				}
				return
			}
			if err != nil || got.String() != tc.want {
				t.Fatalf("got %v, %v; want %s", got, err, tc.want)
			}
		})
	}
}

func TestMeshSubnetAvoidsRoutes(t *testing.T) {
	prefixes := func(list string) (out []netip.Prefix) {
		for text := range strings.FieldsSeq(list) {
			out = append(out, netip.MustParsePrefix(text))
		}
		return out
	}
	for _, c := range []struct{ used, pools, want string }{
		{"10.0.1.0/24", "", "10.255.0.0/16"},
		{"10.250.0.53/32", "", "10.239.0.0/16"},
		{"10.250.0.53/32", "10.0.0.0/8", "10.239.0.0/16"},
		{"10.0.0.0/8 0.0.0.0/1 128.0.0.0/1", "", "10.255.0.0/16"},
		{"10.128.0.0/9", "", "10.127.0.0/16"},
		{"10.0.0.0/9 10.128.0.0/9 10.255.1.0/24", "", "10.254.0.0/16"},
		{"172.16.0.0/12", "172.20.0.0/14", "172.23.0.0/16"},
		{"192.168.0.0/16", "192.168.128.0/18", "192.168.176.0/20"},
		{"100.64.0.0/10", "100.100.0.0/16", "100.100.192.0/18"},
	} {
		if got, err := meshSubnetBeside(prefixes(c.used), prefixes(c.pools)); err != nil || got.String() != c.want {
			t.Errorf("beside %s, with the pools %q: got %v, %v; want %s", c.used, c.pools, got, err, c.want)
		}
	}
}

func TestMeshSubnetFromPools(t *testing.T) {
	for pools, want := range map[string]string{
		"198.51.0.0/16":                 "198.51.192.0/18",
		"198.48.0.0/12":                 "198.63.0.0/16",
		"203.0.112.0/23":                "203.0.113.0/24",
		"203.0.113.0/24,198.51.96.0/20": "198.51.108.0/22", // the first one is too small
		"fd00::/48,198.51.0.0/16":       "198.51.192.0/18",
	} {
		var named []netip.Prefix
		for text := range strings.SplitSeq(pools, ",") {
			named = append(named, netip.MustParsePrefix(text))
		}
		if got, err := FreeMeshSubnet(netip.Prefix{}, named); err != nil || got.String() != want {
			t.Errorf("pools %s: got %v, %v; want %s", pools, got, err, want)
		}
	}
	taken := []netip.Prefix{netip.MustParsePrefix("198.51.192.0/20")} // a route of the machine
	if got, err := firstFree(meshSubnetsOf([]netip.Prefix{netip.MustParsePrefix("198.51.0.0/16")}), taken); err != nil || got.String() != "198.51.128.0/18" {
		t.Errorf("beside a route: %v, %v", got, err)
	}
	small := netip.MustParsePrefix("10.255.255.0/24")
	if got, err := FreeMeshSubnet(netip.Prefix{}, []netip.Prefix{small}); err != nil || got.Bits() != 16 || got.Overlaps(small) {
		t.Errorf("got %v, %v beside a small pool", got, err)
	}
}

func TestChosenMeshSubnet(t *testing.T) {
	for text, valid := range map[string]bool{
		"10.240.0.0/12": true, "10.0.0.0/8": true, "10.9.9.0/24": true,
		"10.9.9.1/24": false, "10.9.9.0/25": false, "0.0.0.0/7": false, "fd00::/16": false,
	} {
		if err := CheckMeshSubnet(netip.MustParsePrefix(text)); (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
	if err := CheckMeshSubnet(netip.Prefix{}); err != nil {
		t.Errorf("none: %v", err)
	}
	chosen := netip.MustParsePrefix("203.0.113.0/24")
	if got, err := FreeMeshSubnet(chosen, nil); err != nil || got != chosen {
		t.Errorf("%v, %v", got, err)
	}
	routes, err := overlay.HostRoutes()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range routes {
		if _, err := FreeMeshSubnet(r.Prefix, nil); !r.Wide() && (err == nil || !strings.Contains(err.Error(), "overlaps a route of this host: ")) {
			t.Errorf("on route %s: %v", r, err)
		}
	}
}
