package publish

import (
	"net/netip"
	"slices"
	"testing"
)

func TestDisjoint(t *testing.T) {
	for lists, want := range map[[2]string]bool{
		{"192.0.2.10", "192.0.2.11"}:                            true,
		{"192.0.2.10, 2001:db8::10", "192.0.2.11,2001:db8::11"}: true,
		{"192.0.2.0/25", "192.0.2.128/25"}:                      true,
		{"eth0", "eth1"}:                                        true,
		{"eth0", "127.0.0.1"}:                                   true,
		{"192.0.2.10,2001:db8::10", "192.0.2.11,2001:db8::10"}:  false,
		{"192.0.2.10", "::ffff:192.0.2.10"}:                     false,
		{"192.0.2.10", "192.0.2.0/24"}:                          false,
		{"192.0.2.10", "eth0"}:                                  false,
		{"192.0.2.10", "lo"}:                                    false,
		{"192.0.2.10", ""}:                                      false,
		{"192.0.2.10", "not valid"}:                             false,
		{"eth0", "eth1,eth0"}:                                   false,
		{"127.0.0.2", "::1"}:                                    false,
		{"0.0.0.0/0", "::/0"}:                                   false,
	} {
		if Disjoint(lists[0], lists[1]) != want || Disjoint(lists[1], lists[0]) != want {
			t.Errorf("%q: want disjoint = %v in both orders", lists, want)
		}
	}
}

func FuzzDisjoint(f *testing.F) {
	f.Add("eth0", "192.0.2.0/24")
	f.Add("lo,::1", "192.0.2.10")
	f.Fuzz(func(t *testing.T, a, b string) {
		first, _ := Parse(a)
		second, _ := Parse(b)
		outer := func(s Selector) bool { return s.Selects("eth0", netip.MustParseAddr("192.0.2.10")) }
		for _, selects := range []func(Selector) bool{outer, Selector.Loopback} {
			if Disjoint(a, b) && slices.ContainsFunc(first, selects) && slices.ContainsFunc(second, selects) {
				t.Errorf("%q and %q count as disjoint, but select the same address", a, b)
			}
		}
	})
}

func TestAddressWithoutAnInterface(t *testing.T) {
	for list, want := range map[string]bool{"127.0.0.1": false, "10.0.0.0/8": false, "eth0": false, "192.0.2.0/24": true} {
		if s, _ := Parse(list); s[0].Selects("", netip.MustParseAddr("192.0.2.1")) != want {
			t.Errorf("%s selects an anycast address: %v, want %v", list, !want, want)
		}
	}
}
