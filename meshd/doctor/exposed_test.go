package doctor

import (
	"net/netip"
	"strings"
	"testing"
)

func TestExposure(t *testing.T) {
	openFor6 := func(v6 bool, _ uint16) (bool, error) { return v6, nil }
	openForAll := func(bool, uint16) (bool, error) { return true, nil }
	for _, c := range []struct {
		addrs string
		open  func(bool, uint16) (bool, error)
		names string
	}{
		{"127.0.0.1 10.0.0.2 100.100.1.1 fd00::1 fe80::1", openForAll, ""},
		{"10.0.0.2 203.0.113.5", openForAll, "203.0.113.5"},
		{"203.0.113.5 fd00::1", openFor6, ""},
		{"203.0.113.5 2001:db8::5", openFor6, "2001:db8::5"},
	} {
		var addrs []netip.Addr
		for a := range strings.FieldsSeq(c.addrs) {
			addrs = append(addrs, netip.MustParseAddr(a))
		}
		if f := exposureOf(addrs, 4789, c.open); (f.Advice != "") != (c.names != "") || !strings.Contains(f.Says, c.names) {
			t.Errorf("%s: %+v, want a warning for %q", c.addrs, f, c.names)
		}
	}
}
