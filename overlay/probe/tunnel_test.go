package probe

import (
	"net/netip"
	"testing"
)

func TestFrameRoundTrip(t *testing.T) {
	for addr, length := range map[string]int{"192.0.2.1": 1500 - 36, "2001:db8::1": 1500 - 56} {
		local := netip.MustParseAddr(addr)
		for s := range shapeTCP {
			want := message{local, 1500, s, local.Next(), true, roleRequest, 7, 8, 900, true, 42}
			frame := tunnelFrame(want)
			if got, ok := parseMessage(frame[etherHeader:]); !ok || got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
			if wanted := map[shape]int{shapeFull: length, shapeSized: length - 600}[s]; s != shapeSmall && len(frame) != wanted {
				t.Errorf("%s: a frame of shape %d has %d bytes, want %d", addr, s, len(frame), wanted)
			}
		}
	}
	for _, bad := range []string{"", string(make([]byte, 60)), magic} {
		if _, ok := parseMessage([]byte(bad)); ok {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func FuzzParseMessage(f *testing.F) {
	f.Add(message{size: 1500, shape: shapeSized, role: roleResponse, length: 1 << 31}.appendTo(nil, 0))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, ok := parseMessage(data)
		if again, _ := parseMessage(m.appendTo(nil, 0)); ok && (again.shape != m.shape || again.from != m.from || again.serial != m.serial) {
			t.Errorf("%+v became %+v", m, again)
		}
	})
}
