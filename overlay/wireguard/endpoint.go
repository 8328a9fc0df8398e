package wireguard

import (
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// attemptTime is the least time that an endpoint gets. WireGuard repeats a handshake after five seconds.
const attemptTime = 6 * time.Second

// search finds the endpoint of one peer. A handshake proves who is at an address, so a wrong one does no harm.
type search struct {
	// announced is the last Peer.Endpoint.
	announced netip.AddrPort
	// received is the peer's counter of bytes.
	received int64
	// since is when the counter or the endpoint last changed.
	since time.Time
}

// next returns the endpoint to configure, or the zero value to keep that of the device. have is nil for a new peer.
func (s *search) next(p Peer, have *wgtypes.Peer, now time.Time) netip.AddrPort {
	before := s.announced
	s.announced = p.Endpoint
	if have == nil || have.Endpoint == nil {
		s.received, s.since = 0, now
		return p.Endpoint
	}
	if have.ReceiveBytes != s.received {
		s.received, s.since = have.ReceiveBytes, now
	}
	current, to := endpointOf(have.Endpoint), p.Endpoint
	roamed := current.Addr() == to.Addr() && before.Port() == to.Port() // and its router may have chosen another port
	switch {
	case before.IsValid() && before != to && !roamed:
	case now.Sub(s.since) >= attemptTime && (p.Lost || Status{Handshake: have.LastHandshakeTime}.Silent(now)):
		all := append([]netip.AddrPort{p.Endpoint}, p.Alternatives...)
		to = all[(slices.Index(all, current)+1)%len(all)]
	default:
		return netip.AddrPort{}
	}
	s.since = now
	if to == current {
		return netip.AddrPort{}
	}
	return to
}

// searches are those of a device's peers.
type searches map[Key]search

// update returns the endpoints to configure, and the searches for the next call.
func (before searches) update(want Device, have *wgtypes.Device, now time.Time) (map[Key]netip.AddrPort, searches) {
	known := make(map[Key]*wgtypes.Peer, len(have.Peers))
	for i, p := range have.Peers {
		known[Key(p.PublicKey)] = &have.Peers[i]
	}
	endpoints, after := map[Key]netip.AddrPort{}, make(searches, len(want.Peers))
	for key, p := range want.Peers {
		s := before[key]
		if to := s.next(p, known[key], now); to.IsValid() {
			endpoints[key] = to
		}
		after[key] = s
	}
	return endpoints, after
}
