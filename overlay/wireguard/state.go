package wireguard

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/meshd/meshd/overlay/link"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// slots is how many devices can exist at the same time.
const slots = 2

// DeviceName returns the name of the device for an epoch's key.
func DeviceName(epoch uint64) string { return fmt.Sprintf("%s%d", link.WireGuardPrefix, epoch%slots) }

// Device is the desired state of one device.
type Device struct {
	Name    string
	Epoch   uint64
	Private Key
	// Port is the device's UDP port.
	Port  uint16
	Peers map[Key]Peer
	// Addrs are the node's own addresses inside WireGuard.
	Addrs []netip.Addr
}

// Peer is a peer of a device: another node.
type Peer struct {
	// Endpoint is the address that the node announced. It is used until packets arrive from another address,
	// as from behind NAT, and again when the peer is silent. Without one, the peer has to call.
	Endpoint netip.AddrPort
	// Alternatives are tried in turn with Endpoint while the peer is silent.
	Alternatives []netip.AddrPort
	// Lost says that the peer counts as silent, although its session has not expired yet.
	Lost bool
	// Allowed are the addresses that the peer may send from, and that are routed to it.
	Allowed []netip.Addr
	// Ranges are further such addresses.
	Ranges []netip.Prefix
}

// Status is the state of a peer.
type Status struct {
	// Endpoint is the address that packets to the peer are sent to.
	Endpoint netip.AddrPort
	// Handshake is the time of the last handshake, or zero if there was none.
	Handshake time.Time
	// Received and Sent count bytes of encrypted packets.
	Received, Sent uint64
}

// Silent reports whether the peer's session has expired. A session lasts 180 seconds (REJECT_AFTER_TIME in the
// WireGuard paper, section 6.2), and keepalives renew it every two minutes.
func (s Status) Silent(now time.Time) bool { return now.Sub(s.Handshake) > 180*time.Second }

// keepalive is the interval of packets to an idle peer. Some NATs forget a UDP flow after 30 seconds (RFC 4787
// requires two minutes). It also reveals an unreachable peer before there is traffic for it.
const keepalive = 25 * time.Second

// Key is a public or private key: 32 bytes of Curve25519.
type Key [32]byte

// String returns the key in base64, like all WireGuard tools.
func (k Key) String() string { return wgtypes.Key(k).String() }
