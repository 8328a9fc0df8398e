package overlay

import (
	"net/netip"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/object"
)

func TestDirectRoutingFollowsProbes(t *testing.T) {
	const answers = 2 // as many as probe.Health needs
	k := newFake()
	o := overlayOn(k)
	o.cfg.Direct = true
	peer := netip.MustParseAddr("192.0.2.9")
	s := onePeer(peer.String())
	s.Local = netip.MustParseAddr("192.0.2.1")
	set := func(to Transport) {
		t.Helper()
		s.Peers[0].Transport = to
		if err := o.Set(s); err != nil {
			t.Fatal(err)
		}
	}
	probe := func(at time.Duration) (again bool) {
		t.Helper()
		k.last = map[netip.Addr]time.Duration{peer: at}
		return o.probeOnce()
	}
	set(TransportVXLAN)
	if again := probe(1); again || k.asked != 0 || len(o.probing.C) > 0 {
		t.Error("probes or their timer run without direct routing")
	}
	set(TransportDirect)
	direct := object.Direct{Addr: datapath.AddrOf(peer)}
	for at := range time.Duration(answers) {
		if k.holds(direct) {
			t.Fatal("direct before enough answers")
		}
		if again := probe(2 + at); !again || len(o.probing.C) == 0 {
			t.Fatal("the timer of the probes does not run with direct routing")
		}
	}
	if k.asked != answers || !k.holds(direct) || len(o.Repairs()) != 0 {
		t.Errorf("%d probes, direct %v, repairs %v", k.asked, k.holds(direct), o.Repairs())
	}
	// The next process adopts the result, or removes it if direct routing is disabled.
	for _, on := range []bool{true, false} {
		next := overlayOn(k)
		next.cfg.Direct = on
		if err := next.adopt(); err != nil {
			t.Fatal(err)
		}
		if k.holds(direct) != on {
			t.Errorf("direct routing %v: adopted %v", on, k.holds(direct))
		}
		if on {
			if err := next.Set(s); err != nil || !k.holds(direct) {
				t.Errorf("not direct after Set: %v", err)
			}
		}
	}
}
