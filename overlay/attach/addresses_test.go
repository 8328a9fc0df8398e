package attach

import (
	"net/netip"
	"strings"
	"testing"
)

// TestAddresses checks that the engine gets the addresses that meshd has chosen, even if two networks have the same subnet.
func TestAddresses(t *testing.T) {
	e := newEngine(t)
	for range 2 {
		e.must("IpamDriver.RequestPool", `{"AddressSpace":"meshd","Pool":"10.0.1.0/24"}`, map[string]any{"PoolID": "10.0.1.0/24", "Pool": "10.0.1.0/24"})
		e.must("IpamDriver.RequestAddress", `{"PoolID":"10.0.1.0/24","Address":"10.0.1.1","Options":{"RequestAddressType":"com.docker.network.gateway"}}`,
			map[string]any{"Address": "10.0.1.1/24"})
	}
	e.must("IpamDriver.RequestPool", `{"Pool":"fd00::/64","V6":true}`, map[string]any{"PoolID": "fd00::/64", "Pool": "fd00::/64"})
	e.must("IpamDriver.RequestAddress", `{"PoolID":"fd00::/64","Address":"fd00::7"}`, map[string]any{"Address": "fd00::7/64"})
	e.must("IpamDriver.ReleaseAddress", `{"PoolID":"10.0.1.0/24","Address":"10.0.1.1"}`, nil)
	e.must("IpamDriver.ReleasePool", `{"PoolID":"10.0.1.0/24"}`, nil)
	for body, want := range map[string]string{
		`{"PoolID":"10.0.1.0/24","Address":"10.0.2.1"}`: "10.0.2.1 is not in 10.0.1.0/24",
		`{"PoolID":"10.0.1.0/24","Address":"x"}`:        "address",
		`{"PoolID":"x"}`:                                "pool",
	} {
		if got, _ := e.call("IpamDriver.RequestAddress", body)["Err"].(string); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", body, got, want)
		}
	}
	if got, _ := e.call("IpamDriver.RequestPool", `{}`)["Err"].(string); !strings.Contains(got, "no subnet") {
		t.Errorf("a network without a subnet: %q", got)
	}
}

func TestAnyAddress(t *testing.T) {
	for _, pool := range []string{"240.0.4.0/22", "10.0.1.0/25", "192.0.2.7/32", "fd00:1::/64", "0.0.0.0/0"} {
		p := netip.MustParsePrefix(pool)
		seen := map[netip.Addr]bool{}
		for range 200 {
			a := anyAddress(p)
			if !p.Contains(a) {
				t.Fatalf("%s is not in %s", a, pool)
			}
			seen[a] = true
		}
		if len(seen) < 30 && !p.IsSingleIP() {
			t.Errorf("%s: only %d addresses", pool, len(seen))
		}
	}
}
