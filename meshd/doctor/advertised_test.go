package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay"
)

func TestAdvertised(t *testing.T) {
	foreign := []netip.Addr{netip.MustParseAddr("203.0.113.1")}
	for want, ways := range map[Level][]Connection{
		Skipped: nil,
		Problem: {{Peer: "a", GossipUDP: "no response"}},
		OK:      {{Peer: "a", GossipUDP: "no response", Arrived: overlay.Arrival{Source: foreign[0]}}},
	} {
		if got, says := level(Advertised(foreign, ways), "address"); got != want || !strings.Contains(says, "203.0.113.1") {
			t.Errorf("%s: %s; want %s, with the address", got, says, want)
		}
	}
}
