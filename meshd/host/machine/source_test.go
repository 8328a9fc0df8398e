package machine

import (
	"net/netip"
	"testing"
)

// A machine with several addresses advertises the one that it uses to connect to managers.
func TestSourceTowards(t *testing.T) {
	if got, ok := SourceTowards(t.Context(), []string{"127.0.0.1:2377"}, 2377); ok {
		t.Errorf("to a manager on this machine: %v", got)
	}
	ifs, err := Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range ifs {
		for _, a := range i.Addrs { // connections to its own address have the same source
			for _, manager := range []string{a.String(), netip.AddrPortFrom(a, 4000).String()} {
				if got, ok := SourceTowards(t.Context(), []string{"192.0.2.7:0", manager}, 2377); !ok || got != a {
					t.Errorf("to %s: %v, %v", manager, got, ok)
				}
			}
		}
	}
}
