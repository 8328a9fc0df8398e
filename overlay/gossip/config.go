package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"

	"github.com/hashicorp/memberlist"
)

// ErrKey means that a key is not KeySize bytes long.
var ErrKey = errors.New("gossip: key has the wrong length")

// Config configures a Gossip. NodeID and Addr are required.
type Config struct {
	NodeID string
	// Addr is the address that this node listens on and advertises.
	Addr netip.AddrPort
	// Reach reports whether the machine at addr responds before ctx ends. A refused connection counts as a response. The default
	// opens a TCP connection.
	Reach  func(ctx context.Context, addr netip.AddrPort) bool
	Logger *slog.Logger

	tune func(*memberlist.Config) // lets tests change memberlist's timers
}

// Member is a node of the cluster, as the managers list it.
type Member struct {
	ID string
	// Addr is where this node calls the member. It may be the member's address inside WireGuard instead of the advertised one.
	Addr netip.AddrPort
	// GivenUp is set if the managers already consider the node down.
	GivenUp bool
	// Serves is set if the machine of such a node still gets traffic.
	Serves bool
	// Leaving is set if the managers know that the node is shutting down, so that it is expected to stop responding.
	Leaving bool
}

// KeySize is the length of a key in bytes (AES-256).
const KeySize = 32
