package selftest

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

func TestTrialPortBesidePublishedRanges(t *testing.T) {
	const first, last = 16384, 32767
	for protocol, wantInside := range map[ipvs.Protocol]bool{ipvs.UDP: true, ipvs.TCP: false} {
		var s ipvs.State
		for port := uint16(first); port <= last; port++ {
			s.Services = append(s.Services, ipvs.Service{Key: ipvs.Key{Port: port, Protocol: protocol}})
		}
		port, err := trialPort(s)
		if inside := port >= first && port <= last; err != nil || inside != wantInside {
			t.Errorf("with %d-%d/%v published: port %d, %v; want one inside that range: %t", first, last, protocol, port, err, wantInside)
		}
	}
}

func TestAddressesOfUDPPortAreNotTested(t *testing.T) {
	forTCP, forUDP := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	s := ipvs.State{Services: []ipvs.Service{
		{Key: ipvs.Key{VIP: forUDP, Port: 20000, Protocol: ipvs.UDP}}, {Key: ipvs.Key{VIP: forTCP, Port: 20000, Protocol: ipvs.TCP}},
	}}
	if got := publishedAt(s, 20000); !slices.Equal(got, []netip.Addr{forTCP}) {
		t.Errorf("got %v, want only %v", got, forTCP)
	}
}
