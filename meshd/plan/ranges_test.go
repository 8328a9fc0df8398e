package plan

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

func withRanges(list ...string) Input {
	in := fixture()
	for _, p := range list {
		s := &in.Networks[1].Services[0]
		s.Ranges = append(s.Ranges, netip.MustParsePrefix(p))
	}
	return in
}

func TestOneTaskHoldsRanges(t *testing.T) {
	in := withRanges("10.8.0.0/24")
	expect := func(when, want string) {
		t.Helper()
		r := Compile(in).Overlay.Networks[1].Ranges[0]
		if got := fmt.Sprint(r.Via, r.Node.IsValid(), r.Routers); got != want {
			t.Errorf("%s: holder, remote and local routers are %s, want %s", when, got, want)
		}
	}
	expect("two serve", "10.0.1.11 false [t1]")
	in.Networks[1].Endpoints[0].State = protocol.EndpointDraining
	expect("the first drains", "10.0.1.12 true [t1]")
	in.Dead = map[string]bool{"b": true}
	expect("the other node is dead", "10.0.1.11 false [t1]")
	in.Networks[1].Endpoints = nil
	expect("no task", "invalid IP false []")
}

func TestRangesTakeNoAddressOfOthers(t *testing.T) {
	in := withRanges("10.0.1.2/31", "10.0.1.12/32", "10.0.0.0/8", "10.8.0.0/24")
	in.Enforcing = true
	out := Compile(in)
	if got := out.Overlay.Networks[1].Ranges; len(got) != 2 || got[0].Prefix.String() != "10.0.1.3/32" || got[1].Prefix.Bits() != 8 {
		t.Errorf("ranges %v, want 10.0.1.3/32 and 10.0.0.0/8", got)
	}
	for a, owned := range map[string]bool{"10.0.1.3": true, "10.8.0.1": true, "10.0.1.99": false, "192.0.2.1": false} {
		if w := policy.NewIndex(out.Policy).Owner(4097, addr(a)); (w != nil) != owned {
			t.Errorf("%s belongs to %v, want an owner: %t", a, w, owned)
		}
	}
}
