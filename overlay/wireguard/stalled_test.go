package wireguard

import (
	"net/netip"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

func TestOnlyStalledPeersAreAddedAnew(t *testing.T) {
	renewing, stuck, device, never := Key{1}, Key{2}, Key{3}, Key{4}
	at := Peer{Endpoint: netip.MustParseAddrPort("192.0.2.1:51820")}
	want, start := Device{Peers: map[Key]Peer{renewing: at, stuck: at, device: {}, never: at}}, time.Now()
	var seen map[Key]handshake
	for elapsed := time.Duration(0); elapsed <= stallTime; elapsed += 10 * time.Second {
		have := &wgtypes.Device{Peers: []wgtypes.Peer{
			{PublicKey: wgtypes.Key(renewing), LastHandshakeTime: start.Add(-elapsed.Truncate(2 * time.Minute))},
			{PublicKey: wgtypes.Key(stuck), LastHandshakeTime: start.Add(time.Hour)},
			{PublicKey: wgtypes.Key(device), LastHandshakeTime: start},
			{PublicKey: wgtypes.Key(never)},
		}}
		var keys []wgtypes.Key
		keys, seen = stalled(want, have, seen, start.Add(elapsed))
		if due := elapsed == stallTime; !due && len(keys) > 0 || due && (len(keys) != 1 || Key(keys[0]) != stuck) {
			t.Errorf("after %v: %v", elapsed, keys)
		}
	}
}
