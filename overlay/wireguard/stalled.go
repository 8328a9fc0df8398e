package wireguard

import (
	"fmt"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// WireGuard takes a handshake for a replay unless its timestamp is later than all others from that peer. So two nodes whose clocks have
// gone back refuse each other. A peer that is removed and added again is forgotten.

// stallTime is the age of a handshake at which its renewal has failed. That begins after 120 seconds and a keepalive at the latest, and
// the session ends after 180 seconds.
const stallTime = 170 * time.Second

// handshake is the last one with a peer.
type handshake struct {
	// at is by the wall clock, and only identifies it. seen has a reading of the monotonic clock.
	at, seen time.Time
}

// stalled updates the handshakes of a device, and returns the peers whose sessions have not been renewed. Those that this node cannot
// call are left alone.
func stalled(want Device, have *wgtypes.Device, before map[Key]handshake, now time.Time) (keys []wgtypes.Key, after map[Key]handshake) {
	after = map[Key]handshake{}
	for _, p := range have.Peers {
		key := Key(p.PublicKey)
		switch h := before[key]; {
		case p.LastHandshakeTime.IsZero() || !want.Peers[key].Endpoint.IsValid():
		case !h.at.Equal(p.LastHandshakeTime):
			after[key] = handshake{p.LastHandshakeTime, now}
		case now.Sub(h.seen) < stallTime:
			after[key] = h
		default:
			keys = append(keys, p.PublicKey)
		}
	}
	return keys, after
}

// removeStalled removes the stalled peers from the device and from have, so that Put adds them again.
func (c *Client) removeStalled(want Device, have *wgtypes.Device) error {
	keys, handshakes := stalled(want, have, c.handshakes[want.Name], time.Now())
	c.handshakes[want.Name] = handshakes
	if len(keys) == 0 {
		return nil
	}
	var removal wgtypes.Config
	for _, key := range keys {
		removal.Peers = append(removal.Peers, wgtypes.PeerConfig{PublicKey: key, Remove: true})
	}
	if err := c.wg.ConfigureDevice(want.Name, removal); err != nil {
		return fmt.Errorf("configure %s: %w", want.Name, wrapMissing(err))
	}
	have.Peers = slices.DeleteFunc(have.Peers, func(p wgtypes.Peer) bool { return slices.Contains(keys, p.PublicKey) })
	return nil
}
